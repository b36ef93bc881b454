/** The backends that the suites run on: the store in memory, and the one on a real Redis. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import * as Scope from "effect/Scope"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import * as Memory from "../../src/internal/memory/memoryStore.js"
import * as Key from "../../src/internal/port/key.js"
import type { Target } from "../../src/internal/port/store.js"
import type * as Grace from "../../src/internal/redis/grace/graces.js"
import type * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/lua/script.js"
import * as Connection from "../../src/internal/redis/ownClients/ioredis.js"
import * as RedisStore from "../../src/internal/redis/redisStore.js"
import { nextTold } from "../support/inbox.js"
import { longLimit } from "../support/longLimit.js"
import { waitFor } from "../support/until.js"
import type { Process, Server } from "./clients.js"

const dayMillis = 86_400_000

export const memory: Effect.Effect<Server> = Effect.map(Memory.makeServer(dayMillis), (server) => ({
  connect: Effect.gen(function*() {
    const ear = yield* Scope.fork(yield* Effect.scope, "sequential")
    const store = yield* server.connect(randomUUID()).pipe(Scope.provide(ear))
    assert.deepStrictEqual(yield* nextTold(store.inbox), { _tag: "Subscribed" })
    return { store, deafen: Scope.close(ear, Exit.void) }
  }).pipe(Effect.orDie),
  lose: ({ key, kind }) => Effect.sync(() => void server.locks.delete(`${kind}:${key}`))
}))

export interface RedisProcess extends Process {
  readonly client: Redis
  readonly inbox: string
}

export interface RedisOptions extends Grace.Options {
  readonly prefix?: string
  readonly commandTimeout?: Duration.Input
  /** The url for the subscriber, if it differs from the url for commands. */
  readonly pubSubUrl?: string
  /** Sends nothing to the server before that. */
  readonly silent?: boolean
  /** Messages are not waited for: it may not publish any. */
  readonly isDeaf?: boolean
  /** Whether the clients are the library's own. Defaults to true. */
  readonly owned?: boolean
}

/** A connection as `RedisLayer.layer` opens it. */
export const open = (url: string) =>
  Effect.orDie(Connection.open("test", (options) => new Redis(url, options))).pipe(
    TestEdition.silent
  )

/** A client with which tests query the server directly. */
export const openClient = (url: string): Effect.Effect<Redis, never, Scope.Scope> =>
  Effect.map(open(url), ({ client }) => client)

export const connectRedis = (
  url: string,
  options: RedisOptions = {}
): Effect.Effect<RedisProcess, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { commandTimeout = "5 seconds", owned = true, prefix = "test", pubSubUrl = url } = options
    const inboxId = randomUUID()
    const ear = yield* Scope.fork(yield* Effect.scope, "sequential")
    const redis = yield* open(url)
    const pubSub = yield* Scope.provide(open(pubSubUrl), ear)
    const { store } = yield* RedisStore.make({
      redis: { ...redis, owned },
      pubSub: { ...pubSub, owned },
      prefix,
      commandTimeout: Duration.fromInputUnsafe(commandTimeout),
      graceMillis: options.graceMillis,
      graceFor: options.graceFor,
      inboxId
    })
    if (!options.isDeaf) assert.deepStrictEqual(yield* nextTold(store.inbox), { _tag: "Subscribed" })
    // Otherwise its first acquire would need the server's time first.
    if (!options.silent) yield* store.inspect({ kind: "lock", key: inboxId })
    const inbox = `${Key.encodePrefix(prefix)}:inbox:${inboxId}`
    const unheard = () => redis.client.pubsub("NUMSUB", inbox).then((reply) => reply[1] === 0)
    const deafen = Effect.andThen(Scope.close(ear, Exit.void), Effect.promise(() => waitFor(unheard)))
    return { store, client: redis.client, inbox, deafen }
  }).pipe(Effect.orDie, TestEdition.silent)

/** The Redis keys of a lock, as they are named in every release. */
export const keysOf = ({ key, kind }: Target, prefix = "test"): Lua.LockKeys => {
  const name = `${Key.encodePrefix(prefix)}:${kind}:${Key.encodeKey(key)}`
  return [`${name}:fence`, `${name}:order`]
}

/** The Redis keys of a flight, as they are named in every release. */
export const flightKeysOf = (id: string, prefix = "test"): Lua.FlightKeys => {
  const name = `${Key.encodePrefix(prefix)}:flight:${Key.encodeKey(id)}`
  return [`${name}:state`, `${name}:followers`, `${name}:marks`, `${name}:outcomes`]
}

export const redis = (url: string, commandTimeout: number = longLimit): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.gen(function*() {
    const client = yield* openClient(url)
    return {
      connect: connectRedis(url, { commandTimeout }),
      lose: (target) => Effect.promise(() => client.del(...keysOf(target)))
    }
  })

/** Runs a script as any process may, or as a late copy of a command would run. */
export const send = async <In, Reply>(client: Redis, script: Script<In, Reply>, input: In): Promise<Reply> => {
  const keys = script.keys(input)
  return Result.getOrThrow(script.decode(await client.eval(script.lua, keys.length, ...keys, ...script.args(input))))
}
