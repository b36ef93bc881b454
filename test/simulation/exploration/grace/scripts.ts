/** Runs the shipped scripts on a server of the model. Few of their inputs differ, so each runs only once. */
import * as Result from "effect/Result"
import * as Lua from "../../../../src/internal/redis/lua/generated.js"
import { makeAgingServer } from "../../../support/agingServer.js"

/** The time stands still, and everything else grows older. */
export const now = 1_000_000

export interface Note {
  readonly run: string
  readonly former: string
  readonly history: string
  readonly createdAt: number
  readonly watchedMillis: number
  /** 0 without evidence. */
  readonly replacedAt: number
  readonly graceMillis: number
}

export interface Server {
  readonly run: string
  /** "0" unless it was promoted. */
  readonly former: string
  readonly history: string
  readonly startedAt: number
  readonly note: Note | undefined
  readonly role: "master" | "slave"
}

const running = ({ former, history, note, role, run, startedAt }: Server) => {
  const server = makeAgingServer(() => now)
  Object.assign(server.about, { run, former, history, role, uptimeSeconds: (now - startedAt) / 1_000 })
  if (note === undefined) return server
  const age = `${note.run} ${note.former} ${note.createdAt}001 ${note.watchedMillis}`
  const seen = `${note.run} ${note.former} ${note.history}  ${note.replacedAt}`
  server.redis.call("HSET", "note", "age", age, "seen", seen, "grace", `${note.graceMillis}`)
  return server
}

const once = <Input, A>(run: (server: Server, input: Input) => A) => {
  const results = new Map<string, A>()
  return (server: Server, input: Input): A => {
    const key = JSON.stringify([server, input])
    if (!results.has(key)) results.set(key, run(server, input))
    return results.get(key)!
  }
}

/** The answer and the note after it, or `undefined` if a replica has turned the poll away. */
export const age = once((server: Server, input: Omit<Lua.AgeInput, "keys">) => {
  const { age, redis } = running(server)
  const result = Result.try(() => age({ ...input, keys: ["note"] }))
  if (server.role === "slave" && (Result.isFailure(result) || result.success._tag === "Replica")) return undefined
  const reply = Result.getOrThrow(result)
  if (reply._tag !== "Age") throw new Error(reply._tag)
  const fields = ["age", "seen", "grace"].flatMap((field) => String(redis.call("HGET", "note", field)).split(" "))
  const [run = "", former = "", createdAt = "", watched, , , history = "", , replacedAt, grace] = fields
  const note: Note | undefined = run === "null" ? undefined : {
    ...{ run, former, history, createdAt: Number(createdAt.slice(0, -3)), watchedMillis: Number(watched) },
    ...{ replacedAt: Number(replacedAt), graceMillis: Number(grace) }
  }
  return { reply, note }
})

const request: Lua.AcquireInput = {
  ...{ claims: [{ keys: ["k:fence", "k:order"], permits: 1, limit: 1 }], token: "T", inbox: "inbox", metadata: "" },
  ...{ notAfter: 2 * now, ttlMillis: 1, livenessMillis: 1, delayMillis: 0, fence: 0 },
  ...{ wait: false, subscribed: true, isProven: false }
}

/** Whether the script grants a free lock, if the server lets it write. */
export const grants = once((server: Server, [argument, readsNote]: readonly [string | undefined, boolean]) => {
  const keys = [...Lua.acquire.keys(request), ...readsNote ? ["note"] : []]
  const args = [...Lua.acquire.args(request).map(String), "highwater", ...argument === undefined ? [] : [argument]]
  const reply = running(server).redis.call("EVAL", Lua.acquire.lua, `${keys.length}`, ...keys, ...args)
  return Result.getOrThrow(Lua.acquire.decode(reply))[1]._tag === "Granted"
})
