/** A Lua script as TypeScript sees it: its keys and arguments, and the decoder of its reply. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { lazy, parseJson } from "../../util/values.js"

export interface Script<In, Reply> {
  /** Its label in the metric `dlock_command_seconds`, and the `operation` of its errors. */
  readonly name: string
  readonly lua: string
  /** The hash of the text that is sent, which also returns the tag of the request (R52, tagged replies). */
  readonly sha: string
  /** Whether it acts differently during a grace (R42, restart grace). */
  readonly obeysGrace: boolean
  /** Whether it takes the name of the mark (R65, the high-water mark). */
  readonly usesHighWater: boolean
  keys(input: In): Array<string>
  args(input: In): Array<string | number>
  /** Fails with the reason if this script cannot have sent the reply. */
  readonly decode: (reply: unknown) => Result.Result<Reply, unknown>
  /** In the text of an error, replaces a line of the whole script with its .lua file and the line there. */
  readonly locate: (message: string) => string
}

/** What follows the server's time in the reply of a script. */
export type AnswerOf<S> = S extends Script<never, readonly [serverMillis: number, answer: infer Answer]> ? Answer
  : never

// ----------------------------------------------------------------------------- the building blocks of lua/generated.ts

/** Some lines of a script, with the name of their .lua file and the number of their first line. */
export type Part = readonly [file: string, line: number, lua: string]

/**
 * Reads a value, or a list from the index `at`. Returns undefined for anything else, because a proxy or a reply
 * transformer may have changed the reply.
 */
export type Reader<A> = (input: unknown, at?: number) => A | undefined

/**
 * Reads a whole number, sent as an integer or as text. Fences are sent as text (R1, fences as text), and a client with
 * `stringNumbers` returns all numbers as text.
 */
export const toWhole: Reader<number> = (input) => {
  const number = typeof input === "string" && /^-?\d+$/.test(input) ? Number(input) : input
  return typeof number === "number" && Number.isSafeInteger(number) ? number : undefined
}

/** Reads 1 or 0, because Redis turns Lua's `false` into a missing value. */
export const toBoolean: Reader<boolean> = (input) => {
  const number = toWhole(input)
  return number === 0 || number === 1 ? number === 1 : undefined
}

export const toText: Reader<string> = (input) => typeof input === "string" ? input : undefined

/** Whether the list has this tag at the index `at`, and then exactly that many fields. */
export const isTagged = (input: unknown, at: number, tag: string, fields: number): input is ReadonlyArray<unknown> =>
  Array.isArray(input) && input[at] === tag && input.length === at + 1 + fields

/** Lua has only tables, and writes an empty one as an object. */
const isEmptyTable = (input: unknown): boolean =>
  typeof input === "object" && input !== null && Object.keys(input).length === 0

export const listOf = <A>(read: Reader<A>): Reader<ReadonlyArray<A>> => (input) => {
  if (!Array.isArray(input)) return isEmptyTable(input) ? [] : undefined
  const items = input.map((item) => read(item))
  return items.every((item) => item !== undefined) ? items : undefined
}

/** Reads the value at the index `at`, which must be the last one. */
export const only = <A>(read: Reader<A>): Reader<A> => (input, at = 0) =>
  Array.isArray(input) && input.length === at + 1 ? read(input[at]) : undefined

export const readNothing: Reader<null> = (input, at) => Array.isArray(input) && input.length === at ? null : undefined

/** Returns the file and the line from which a line of the whole script comes. */
const placeOf = (parts: ReadonlyArray<Part>, line: number): string => {
  let before = 0
  for (const [file, first, lua] of parts) {
    const count = lua.split("\n").length
    if (line <= before + count) return `${file}.lua:${first + line - before - 1}`
    before += count
  }
  return `line ${line}`
}

/** A script whose reply is the server's time in milliseconds, and then its answer. */
export const script = <In, Answer>({ args, keys, name, obeysGrace, parts, read, sha, usesHighWater }: {
  readonly name: string
  /** The hash by which Redis knows the text. */
  readonly sha: string
  readonly obeysGrace: boolean
  readonly usesHighWater: boolean
  readonly parts: ReadonlyArray<Part>
  readonly keys: (input: In) => Array<string>
  readonly args: (input: In) => Array<string | number>
  readonly read: Reader<Answer>
}): Script<In, readonly [serverMillis: number, answer: Answer]> => {
  const text = lazy(() => parts.map(([, , lua]) => lua).join("\n"))
  return {
    name,
    sha,
    obeysGrace,
    usesHighWater,
    get lua() {
      return text()
    },
    keys,
    args,
    decode: (raw) => {
      const reply = typeof raw === "string" ? Option.getOrUndefined(parseJson(raw)) : raw
      const serverMillis = Array.isArray(reply) ? toWhole(reply[0]) : undefined
      const answer = serverMillis === undefined ? undefined : read(reply, 1)
      return serverMillis === undefined || answer === undefined
        ? Result.fail(undefined)
        : Result.succeed([serverMillis, answer])
    },
    // Redis 7 ends with " script: <hash>, on @user_script:<line>.", and Valkey 9 leaves the hash out. Redis 6 begins
    // with "@user_script: <line>: ".
    locate: (message) =>
      message.replace(
        /( script: (?:\w+, )?on )?@?user_script: ?(\d+)/g,
        (_, on: string | undefined, line) => `${on === undefined ? "" : ", at "}${placeOf(parts, Number(line))}`
      )
  }
}
