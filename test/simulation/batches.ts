/**
 * A call of a batch script as the requests that it carries out. The simulated server runs each by itself, so
 * that the judge can watch each: test/store/batches.test.ts shows that this is the same.
 */
import type { Reply } from "../support/lua/interpreter.js"
import { isError } from "../support/lua/interpreter.js"
import * as Asked from "./asked.js"
import { libraries } from "./library.js"

/** One request. */
export interface Part {
  /** The command that the request would be if it were alone. */
  readonly own: ReadonlyArray<string>
  /** A call with no other request. */
  readonly call: ReadonlyArray<string>
}

interface Kind {
  readonly script: "acquire" | "leave" | "join" | "finish" | "readCached"
  /** The number of keys of a request. */
  readonly keys: (terms: ReadonlyArray<string>) => number
  readonly terms: number
  /** The arguments of the request's own script, from the token, the first arguments of the call, and the terms. */
  readonly own: (
    token: string,
    process: ReadonlyArray<string>,
    terms: ReadonlyArray<string>
  ) => ReadonlyArray<string | undefined>
  /** The reply that the answer 1 stands for. */
  readonly usual: (asked: Asked.Asked | undefined, fence: string) => ReadonlyArray<Reply>
}

const kinds: Readonly<Record<string, Kind>> = {
  acquire: {
    script: "acquire",
    keys: ([size]) => 2 * Number(size),
    terms: 12,
    own: (token, [inbox], [size, ...terms]) => [
      ...[token, ...terms.slice(0, 5), inbox],
      ...[...terms.slice(5, 7), ...terms.slice(9), JSON.stringify(Array(Number(size)).fill(terms.slice(7, 9)))]
    ],
    usual: (asked, fence) =>
      asked?.verb === "acquire" ? ["Granted", asked.request.ttlMillis, asked.request.claims.map(() => fence)] : []
  },
  leave: {
    script: "leave",
    keys: ([size]) => 2 * Number(size),
    terms: 4,
    own: (token, [inbox], [size, ...terms]) => {
      const numbers = terms.slice(0, 2).map(Number)
      const wasLost = terms.slice(2).map((term) => term === "1")
      const items = Array.from({ length: Number(size) }, (_, lock) => [lock, token, ...numbers, ...wasLost])
      return [inbox, JSON.stringify(items)]
    },
    usual: (asked) => [asked?.verb === "leave" ? asked.items.map(() => ["Holder"]) : []]
  },
  join: {
    script: "join",
    keys: () => 4,
    terms: 6,
    own: (token, [inbox, metadata], [notAfter, ttl, ...terms]) => [token, ttl, notAfter, inbox, ...terms, metadata],
    usual: (asked) => ["Leads", asked?.verb === "join" ? asked.request.ttlMillis : null, 0, 0]
  },
  finish: {
    script: "finish",
    keys: () => 4,
    terms: 8,
    own: (token, _, terms) => [token, ...terms],
    usual: () => ["Accepted"]
  },
  fetchCached: { script: "readCached", keys: () => 2, terms: 4, own: (_token, _, terms) => terms, usual: () => [] }
}

/** For each script, the number of arguments that describe the process. */
const processArgs: Readonly<Record<string, number>> = { run: 1, runFlights: 2, runReads: 0 }

export const isBatch = (command: ReadonlyArray<string>): boolean => (Asked.scriptOf(command)?.name ?? "") in processArgs

export const partsOf = (command: ReadonlyArray<string>): ReadonlyArray<Part> => {
  const script = Asked.scriptOf(command)!
  // A request runs the script of the version that sent the batch.
  const library = libraries.findLast(({ Lua }) =>
    [Lua.run.sha, Lua.runFlights.sha, Lua.runReads.sha].includes(script.sha)
  )!
  const count = Number(command[2])
  const [keys, args] = [command.slice(3, 3 + count), command.slice(3 + count)]
  const note = count % 2 === 1 ? [keys.pop()!] : []
  const grace = note.length > 0 || script.name === "run" && args.at(-1)?.startsWith("grace ") ? [args.pop()!] : []
  const highWater = script.usesHighWater && args.at(-1)?.startsWith("highwater") ? [args.pop()!] : []
  const process = args.slice(0, processArgs[script.name])
  const parts: Array<Part> = []
  for (let at = process.length; at < args.length;) {
    const [name = "", tokens = ""] = [args[at], args[at + 2]]
    const kind = kinds[name]!
    const terms = args.slice(at + 3, at + 3 + kind.terms)
    const width = tokens.length / Number(args[at + 1])
    for (let i = 0; i < Number(args[at + 1]); i++) {
      const token = tokens.slice(i * width, (i + 1) * width)
      const its = keys.splice(0, kind.keys(terms))
      const commandOf = (sha: string, args: ReadonlyArray<string | undefined>) => [
        ...["EVALSHA", sha, String(its.length + note.length)],
        ...[...its, ...note, ...args.map((arg) => arg ?? ""), ...highWater, ...grace]
      ]
      parts.push({
        own: commandOf(library.Lua[kind.script].sha, kind.own(token, process, terms)),
        call: commandOf(script.sha, [...process, name, "1", token, ...terms])
      })
    }
    at += 3 + terms.length
  }
  return parts
}

/** What a script for several requests replies: its time, and an answer for each request. */
type Answered = readonly [millis: string, ...micros: ReadonlyArray<string>, answers: ReadonlyArray<Reply>]

/** Writes out the short reply of run.lua, which stands for `count` times the answer 1. */
export const inFull = (reply: Reply, count: number): Reply =>
  typeof reply === "number" ? [String(reply).slice(0, -3), String(reply), Array(count).fill(1)] : reply

/** The reply to one request, as its own script gives it. */
export const ownReply = ({ own }: Part, reply: Reply): Reply => {
  if (isError(reply)) return reply
  // SAFETY: that is what these scripts reply.
  const [millis, micros] = reply as unknown as [string, string]
  const [answer = null] = (reply as unknown as Answered).at(-1) as ReadonlyArray<Reply>
  // It is sent again by itself.
  if (answer === 0) return { err: "OOM" }
  if (typeof answer === "string") return { err: answer }
  // The answers of runReads.lua have no time.
  if (Array.isArray(answer)) return answer[0] === 0 ? [millis, ...answer.slice(1)] : answer
  const kind = kinds[Asked.scriptOf(own)!.name]!
  // The ninth argument of `acquire`.
  const fence = own[3 + Number(own[2]) + 8]
  return [millis, ...kind.usual(Asked.parse(own), fence === undefined || fence === "0" ? micros : fence)]
}

/** The reply to all of them. */
export const replyOf = (replies: ReadonlyArray<Reply>): Reply => {
  const failed = replies.find(isError)
  if (failed !== undefined) return failed
  // SAFETY: as above.
  const all = replies as unknown as ReadonlyArray<Answered>
  if (all.every((reply) => reply.length === 3 && reply[2]?.[0] === 1)) return Number(all[0]![1])
  return [...all[0]!.slice(0, -1) as ReadonlyArray<string>, all.flatMap((reply) => reply.at(-1) as Array<Reply>)]
}
