/** Reads the manual's listings. */
import * as fs from "node:fs"

const root = new URL("../../", import.meta.url)

export const textOf = (page: string): string => fs.readFileSync(new URL(page, root), "utf8")

/** Without those for Effect 3. */
export const listingsOf = (page: string): ReadonlyArray<string> =>
  [...textOf(page).matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code = ""]) => code)
