/** The wire format of a batch: the arguments that run.lua, runFlights.lua and runReads.lua read, and their reply. */
import * as Option from "effect/Option"
import { parseJson } from "../../util/values.js"
import * as Lua from "../lua/generated.js"
import { toWhole } from "../lua/script.js"

export type BatchKind = "locks" | "flights" | "reads"

export const batchScripts = { locks: Lua.run, flights: Lua.runFlights, reads: Lua.runReads }

/** Packed by a function that is generated from the annotations of the script, as is the one that reads them. */
export type Terms = ReadonlyArray<string | number>

/** Consecutive requests that differ only in their keys and tokens. They share their arguments. */
interface Group {
  readonly operation: string
  readonly terms: Terms
  /** All of the same length, because they are sent as one string. */
  readonly tokens: Array<string>
}

const fits = (group: Group, operation: string, token: string, terms: Terms): boolean =>
  group.operation === operation && group.tokens[0]?.length === token.length
  && terms.every((term, i) => term === group.terms[i])

export class Batch {
  readonly keys: Array<string> = []
  private readonly groups: Array<Group> = []

  /** `head` has the first arguments, which describe the process. */
  constructor(private readonly head: ReadonlyArray<string>) {}

  add(operation: string, keys: ReadonlyArray<ReadonlyArray<string>>, token: string, terms: Terms): void {
    for (const some of keys) this.keys.push(...some)
    const last = this.groups.at(-1)
    if (last !== undefined && fits(last, operation, token, terms)) last.tokens.push(token)
    else this.groups.push({ operation, terms, tokens: [token] })
  }

  get args(): Array<string | number> {
    const args: Array<string | number> = [...this.head]
    for (const { operation, terms, tokens } of this.groups) {
      args.push(operation, tokens.length, tokens.join(""), ...terms)
    }
    return args
  }
}

/** Copying a longer payload takes Redis more time than the rest of its request. */
export const longPayloadLength = 16_384

/** The answer to a request that has simply succeeded: its locks were free, say. */
export const succeeded = 1

/** The answer to a request that must be resent with its own script. */
export const resendAlone = 0

export interface BatchReply {
  readonly serverMillis: number
  /** For locks, this is the fence of each grant that has the answer `succeeded`. */
  readonly serverMicros: number
  /** One for each request. Absent if all have succeeded. */
  readonly answers: ReadonlyArray<unknown> | undefined
  /**
   * Whether a lock was held or had a queue, a flight returned a payload, or a read a long one. Such requests take Redis
   * longer.
   */
  readonly isContended: boolean
}

/** Returns `undefined` if the script cannot have sent this reply. */
export const readBatchReply = (kind: BatchKind, raw: unknown): BatchReply | undefined => {
  const time = toMicros(raw)
  if (time !== undefined) {
    const serverMillis = Math.floor(time / 1000)
    return { serverMillis, serverMicros: time, answers: undefined, isContended: false }
  }
  const reply = typeof raw === "string" ? Option.getOrUndefined(parseJson(raw)) : raw
  if (!Array.isArray(reply)) return undefined
  const serverMillis = toWhole(reply[0])
  const answers: unknown = reply.at(-1)
  if (serverMillis === undefined || !Array.isArray(answers)) return undefined
  const serverMicros = kind === "locks" ? toMicros(reply[1]) : 1000 * serverMillis
  return serverMicros === undefined
    ? undefined
    : { serverMillis, serverMicros, answers, isContended: isContended(kind, raw, answers) }
}

const isContended = (kind: BatchKind, raw: unknown, answers: ReadonlyArray<unknown>): boolean => {
  switch (kind) {
    case "locks":
      return true
    case "flights":
      // A reply with a payload is a list, and not JSON.
      return typeof raw !== "string"
    case "reads":
      return answers.some((answer) => Array.isArray(answer) && String(answer.at(-1)).length > longPayloadLength)
  }
}

/** A small number is no time, and must not count as a grant. */
const toMicros = (raw: unknown): number | undefined => {
  const micros = toWhole(raw)
  return micros !== undefined && micros >= 1e6 ? micros : undefined
}
