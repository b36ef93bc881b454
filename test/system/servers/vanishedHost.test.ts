/** A host of a cluster that vanishes without closing its connections. A frozen server plays it. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { atMost, proxyTo, serveCold, slack, test, timed } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until, waitFor } from "../../support/until.js"
import { ask, clustered } from "./topologies.js"

/** No call times out during a test, so only silence can reveal the host. */
const connectTo = ({ port }: RedisServer) =>
  serveCold("", {
    cluster: { nodes: [{ host: "127.0.0.1", port }] },
    ttl: 20_000,
    commandTimeout: 15_000,
    graceAfterRestart: 0
  })

const vanish = (server: RedisServer) =>
  Effect.acquireRelease(Effect.sync(server.freeze), () => Effect.sync(server.thaw))

const untilSubscribedOn = (servers: ReadonlyArray<RedisServer>) => {
  const inboxes = Effect.forEach(servers, (server) => ask(server, (client) => client.pubsub("CHANNELS", "*:inbox:*")))
  return until(() => Effect.runPromise(inboxes), (found) => found.flat().length > 0, 10_000)
}

/** A waiter begins to send PING once its subscription is verified. */
const untilPinged = (server: RedisServer) =>
  ask(
    server,
    (client) =>
      waitFor(async () => /cmd=ping/.test(String(await client.call("CLIENT", "LIST", "TYPE", "pubsub"))), 10_000)
  )

// The hash tags `b`, `c` and `a` belong to the first, second and third primary.

for (const [seed, which] of ["the vanished host", "another host"].entries()) {
  test(`R54: Locks work within two seconds of a promotion, if the address names ${which}`, () =>
    Effect.gen(function*() {
      const { primaries, replicas } = yield* clustered()
      const { dlock } = yield* connectTo(primaries[seed]!)
      const held = yield* dlock.once("{b}held")
      yield* ask(replicas[0]!, (client) => waitFor(async () => (await client.keys("*held*")).length > 0, 20_000))
      yield* vanish(primaries[0]!)
      const promoted = ask(replicas[0]!, (client) => waitFor(async () => (await client.role())[0] === "master", 20_000))
      const [[, untilPromoted], [, untilLocked]] = yield* Effect.all(
        [timed(promoted), timed(dlock.withLock(Effect.void, "{b}new"))],
        { concurrency: 2 }
      )
      atMost(`from promotion to a lock, by ${which}`, untilLocked - untilPromoted, 2_000)
      yield* held.check
    }))
}

test("R54: The connection for messages of a waiter leaves a vanished host", () =>
  Effect.gen(function*() {
    const { primaries, replicas } = yield* clustered()
    const { dlock } = yield* connectTo(primaries[0]!)
    yield* Effect.flatMap(connectTo(primaries[0]!), (holder) => holder.dlock.once("c"))
    yield* Effect.forkScoped(dlock.withLock(Effect.void, "c"))
    yield* untilPinged(primaries[0]!)
    yield* vanish(primaries[0]!)
    const [, took] = yield* timed(untilSubscribedOn([...primaries.slice(1), ...replicas]))
    atMost("until messages come from another host", took, 2_000 + slack)
  }))

test("R54: Silence refreshes the slots about once a second, however many primaries are silent", () =>
  Effect.gen(function*() {
    const { primaries, replicas } = yield* clustered()
    const { dlock } = yield* connectTo(replicas[0]!)
    const keys = ["b", "c", "a"]
    for (const key of keys) yield* dlock.withLock(Effect.void, key)
    yield* ask(replicas[0]!, (client) => client.config("RESETSTAT"))
    const from = performance.now()
    for (const primary of primaries) primary.freeze()
    for (const key of keys) {
      yield* Effect.forkScoped(dlock.withLock(Effect.void, key))
      // Checks at the same moment would share a query even without a limit.
      yield* Effect.sleep(330)
    }
    // The servers return first, because the interrupted calls wait for them.
    yield* Effect.addFinalizer(() => Effect.sync(() => primaries.forEach((primary) => primary.thaw())))
    const queries = 4
    yield* ask(replicas[0]!, (client) =>
      waitFor(async () => {
        const calls = /cmdstat_cluster(?:\|slots)?:calls=(\d+)/.exec(await client.info("commandstats"))
        return Number(calls?.[1]) >= queries
      }, 10_000))
    assert.isAtLeast(performance.now() - from, queries * 750)
  }))

test("R54: A silent connection for messages returns to its own server if no other can be reached", () =>
  Effect.gen(function*() {
    const { primaries, replicas } = yield* clustered()
    const server = primaries[0]!
    const [proxy, unreachable] = [yield* proxyTo(server), yield* proxyTo(server)]
    unreachable.refuse()
    const host = "127.0.0.1"
    const natMap = Object.fromEntries([...primaries, ...replicas].map((one) => [
      `${host}:${one.port}`,
      { host, port: one === server ? proxy.port : unreachable.port }
    ]))
    const cluster = { nodes: [{ host, port: proxy.port }], natMap }
    const { dlock, messages } = yield* serveCold("", { cluster, ttl: 120_000, commandTimeout: 60_000 })
    yield* Effect.flatMap(connectTo(server), (holder) => holder.dlock.once("b"))
    yield* Effect.forkScoped(dlock.withLock(Effect.void, "b"))
    yield* untilPinged(server)
    const silent = messages.stream
    proxy.stall()
    proxy.heal({ leaveDead: true })
    yield* until(() => messages.stream !== silent && messages.status === "ready", undefined, 15_000)
  }))
