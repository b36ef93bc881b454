/** Writes JSON for programs that read the output of `dlock`. */
import * as Duration from "effect/Duration"

/** Turns a duration into milliseconds, and adds that to its name. */
const plain = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== "object" || value === null) return value
  return Object.fromEntries(
    Object.entries(value).map(([name, member]) =>
      Duration.isDuration(member) ? [`${name}Millis`, Duration.toMillis(member)] : [name, plain(member)]
    )
  )
}

/** Writes one line. */
export const toJson = (value: object): string => JSON.stringify(plain(value))
