/** The folder of a test decides what runs it. Both editions' configurations read that here. */

/** `npm run verify` runs these on both editions. */
export const verified = ["api", "internal"]

export const testsIn = (...folders: ReadonlyArray<string>) => folders.map((folder) => `test/${folder}/**/*.test.ts`)
