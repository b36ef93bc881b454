/** Writes JSON for programs that read the output of `dlock`. */
import * as Duration from "effect/Duration"
import { controls } from "../../src/internal/util/listed.js"

/** Turns a duration into milliseconds, and adds that to its name. */
const plain = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== "object" || value === null || value instanceof Date) return value
  return Object.fromEntries(
    Object.entries(value).map(([name, member]) =>
      Duration.isDuration(member) ? [`${name}Millis`, Duration.toMillis(member)] : [name, plain(member)]
    )
  )
}

/** JSON has only four digits, so a character above U+FFFF takes two escapes. */
const escape = (character: string): string =>
  character.split("").map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`).join("")

/** Writes one line. It often ends up on a terminal, and `JSON.stringify` only escapes the controls below U+0020. */
export const toJson = (value: object): string => JSON.stringify(plain(value)).replace(controls, escape)
