/** Finds and rejects options that nothing reads, such as misspelt ones. */
import { inBackticks } from "../../diagnostics/log.js"

export const unknownIn = (options: unknown, known: object): ReadonlyArray<string> =>
  typeof options === "object" && options !== null
    ? Object.keys(options).filter((name) => !Object.hasOwn(known, name) && Reflect.get(options, name) !== undefined)
    : []

/** Shows no value, which could be a password. */
export const refuseUnknown = (operation: string, names: ReadonlyArray<string>, advice: string): void => {
  if (names.length === 0) return
  throw new TypeError(`effect-dlock: \`${operation}\` has no option ${inBackticks(names)}. ${advice}`)
}
