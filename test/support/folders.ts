/** The folder of a test decides what runs it. Both editions' configurations and `test:released` read that here. */

/** Its tests must still pass, unchanged, on the next release. */
export const publicApi = "api"

/** `npm run verify` runs these on both editions. */
export const verified = [publicApi, "internal"]

export const testsIn = (...folders: ReadonlyArray<string>) => folders.map((folder) => `test/${folder}/**/*.test.ts`)
