/** The contracts of the ports on three independent servers. A quorum behaves like a single store. */
import * as TestEdition from "#test-edition"
import { afterAll, beforeAll, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { setImmediate } from "node:timers/promises"
import { vi } from "vitest"
import { Inbox } from "../../../../src/internal/port/inbox.js"
import type { AcquireRequest, InboxEvent, Target } from "../../../../src/internal/port/store.js"
import type { Stores } from "../../../../src/internal/port/stores.js"
import { makeQuorumStores } from "../../../../src/internal/service.js"
import { keysOf, open } from "../../../store/backends.js"
import type { Backend, Server } from "../../../store/clients.js"
import { restartIfSlow } from "../../../store/clients.js"
import * as FlightSuite from "../../../store/flights/flights.suite.js"
import { cronRecords } from "../../../store/suites/cronRecords.suite.js"
import { granting } from "../../../store/suites/granting.suite.js"
import { leaving } from "../../../store/suites/leaving.suite.js"
import { permits } from "../../../store/suites/permits.suite.js"
import { queue } from "../../../store/suites/queue.suite.js"
import { reach } from "../../../store/suites/reach.suite.js"
import { refreshing } from "../../../store/suites/refreshing.suite.js"
import { steps } from "../../../store/suites/stepLimits.suite.js"
import { elapse } from "../../../support/elapse.js"
import { told } from "../../../support/inbox.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { redis } from "../../../support/redisServer.js"
import { ask } from "../topologies.js"

// No server fails in these tests, so a busy machine must not make one count as silent.
vi.mock("../../../../src/internal/timing/limits.js", async (original) => ({
  ...await original<object>(),
  minorityMillis: 60_000,
  silentMemberMillis: () => 60_000
}))

const scope = Effect.runSync(Scope.make())
let servers: ReadonlyArray<RedisServer>

beforeAll(async () => {
  servers = await Effect.runPromise(Scope.provide(Effect.all([redis, redis, redis]), scope))
})

afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

/**
 * A command returns once a majority has answered. This waits for every server, so that all have published their
 * messages, and then lets those messages reach the inbox of the quorum.
 */
const probing = (store: Stores, probe: Stores["probe"]) =>
  Effect.orDie(store.servers).pipe(
    Effect.andThen(probe),
    Effect.andThen(Effect.repeat(Effect.yieldNow, { times: 10 }))
  )

/** Waits until every server has run all earlier commands. Calls of one turn share the request, as hundreds can come. */
const catchingUp = (store: Stores): Effect.Effect<unknown> => {
  let next: Promise<unknown> | undefined
  return Effect.promise(() =>
    next ??= setImmediate().then(() => {
      next = undefined
      return Effect.runPromise(store.servers)
    })
  )
}

type Item = { readonly target: Target; readonly token: string }

/** The name and the owner of each token, across the processes of one test. */
class Tokens {
  private readonly names = new Map<string, string>()
  private readonly owners = new Map<string, Stores>()

  /** The suites use a token for several keys. A process never does: a token serves one attempt (R11). */
  nameOf({ target, token }: Item): string {
    return this.names.get(`${token} ${target.key}`) ?? `${token} ${target.key}`
  }

  add(store: Stores, { claims, token }: AcquireRequest): string {
    const name = this.nameOf({ target: claims[0]!, token })
    for (const { key } of claims) this.names.set(`${token} ${key}`, name)
    if (!this.owners.has(name)) this.owners.set(name, store)
    return name
  }

  /** Only the process that owns a token renews it. */
  ownerOf(items: ReadonlyArray<Item>): Stores | undefined {
    return items[0] && this.owners.get(this.nameOf(items[0]))
  }
}

const withTokens = (store: Stores, inbox: Stores["inbox"], tokens: Tokens): Stores => {
  const named = <One extends Item>(item: One): One => ({ ...item, token: tokens.nameOf(item) })
  const { flights } = store
  const caughtUp = catchingUp(store)
  return {
    ...{
      confirms: true,
      inbox,
      revoke: store.revoke,
      raiseFence: store.raiseFence,
      advance: store.advance,
      servers: store.servers,
      names: store.names
    },
    probe: probing(store, store.probe),
    // A majority answers first. On a slower server, the command of another process could overtake this one.
    acquire: (request) => Effect.tap(store.acquire({ ...request, token: tokens.add(store, request) }), caughtUp),
    refresh: (options) =>
      (tokens.ownerOf(options.items) ?? store).refresh({ ...options, items: options.items.map(named) }),
    // A majority answers first, and an inspection shows what any server still has.
    leave: (items) => Effect.tap(store.leave(items.map(named)), caughtUp),
    lower: (target, token, permits) => {
      const item = { target, token }
      return (tokens.ownerOf([item]) ?? store).lower(target, tokens.nameOf(item), permits)
    },
    inspect: (target) =>
      Effect.map(store.inspect(target), (found) => ({
        ...found,
        holders: found.holders.map(({ servers: _, ...holder }) => holder)
      })),
    flights: {
      ...{ inbox: flights.inbox, serverMillisAtMost: flights.serverMillisAtMost, join: flights.join },
      ...{ refresh: flights.refresh, finish: flights.finish, refuse: flights.refuse },
      cancel: flights.cancel,
      relay: flights.relay,
      ...{ leave: flights.leave, fetch: flights.fetch, forget: flights.forget, inspect: flights.inspect },
      ...{ readCached: flights.readCached, confirm: flights.confirm },
      probe: probing(store, flights.probe)
    }
  }
}

const connect = (tokens: Tokens): Server["connect"] =>
  Effect.gen(function*() {
    const ear = yield* Scope.fork(yield* Effect.scope, "sequential")
    const connections = yield* Effect.forEach(servers, ({ url }) =>
      Effect.all({ redis: open(url), pubSub: Scope.provide(open(url), ear) }))
    const store = yield* makeQuorumStores(connections, {
      prefix: "test",
      commandTimeout: Duration.seconds(30),
      graceMillis: 1
    })
    // Each server sends one notice.
    yield* Effect.scoped(Effect.flatMap(told(store.inbox), (events) =>
      Effect.forEach(servers, () => Queue.take(events))))
    // After this, a new server has been watched for long enough to vote.
    yield* store.refresh({ items: [], subscribed: true, also: [{ kind: "lock", key: "any" }] })
    yield* Effect.sleep(2)
    const inbox = new Inbox<InboxEvent>()
    yield* store.inbox.readBy((event) => {
      const named = "token" in event ? { ...event, token: event.token.slice(0, event.token.lastIndexOf(" ")) } : event
      inbox.offer(named)
    })
    return { store: withTokens(store, inbox, tokens), deafen: Scope.close(ear, Exit.void) }
  }).pipe(Effect.orDie, TestEdition.silent)

const make: Effect.Effect<Server> = Effect.sync(() => ({
  connect: connect(new Tokens()),
  lose: (target) =>
    Effect.forEach(servers, (server) => ask(server, (client) => client.del(...keysOf(target))), { discard: true })
}))

const backend: Backend = {
  make,
  theorem: (name, body, exceptOn) => {
    if (exceptOn !== "a quorum") it.live(name, () => restartIfSlow(body()))
  },
  elapse
}

for (
  const [theme, theorems] of Object.entries({
    granting,
    refreshing,
    leaving,
    queue,
    reach,
    permits,
    steps,
    cronRecords
  })
) {
  describe(`the store on a quorum: ${theme}`, () => theorems(backend))
}

FlightSuite.suite("a quorum", make, backend)
