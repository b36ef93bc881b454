/** The default grace (R42, restart grace) after failovers, and on servers where there must be none. */
import { assert, describe } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { slotOf, tagOf } from "../../../src/internal/redis/driver/slots.js"
import type { Command } from "../../support/commandProxy.js"
import { commandProxy, keysOfScript } from "../../support/commandProxy.js"
import {
  proxyTo,
  redis,
  serve,
  serveCold,
  serveLogged,
  settles,
  slack,
  test,
  untilWaiting
} from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { runCli } from "../cli/support.js"
import { assertNoGrace, assertNoSecondHolder, key, longGrace, onceUp, options, use } from "../faults/secondHolder.js"
import {
  ask,
  clustered,
  cutOffReplica,
  moveKeys,
  moveSlots,
  oneEndpoint,
  replicated,
  stallSlot,
  watched
} from "./topologies.js"

const addressOf = ({ port }: { readonly port: number }) => ({ host: "127.0.0.1", port })

const clients = [["the library's connections", false], ["a caller's client", true]] as const

const kill = (server: RedisServer) => Effect.promise(() => server.kill())

describe.concurrent("a failover that loses a grant", () => {
  test("G117, R42: A lock gets no second holder after a failover by sentinels", () =>
    Effect.gen(function*() {
      const { name, primary, sentinels } = yield* watched({ sentinels: 1 })
      const sentinel = { name, sentinels: sentinels.map(addressOf) }
      const [a, b] = [yield* serve(primary.url, options), yield* serve("", { ...options, sentinel })]
      yield* use(b.dlock)
      yield* cutOffReplica(primary)
      yield* assertNoSecondHolder(a.dlock, Effect.as(kill(primary), b.dlock))
    }))

  for (const [what, isLent] of clients) {
    test(`G117, R42: A lock gets no second holder after a failover in a cluster, with ${what}`, () =>
      Effect.gen(function*() {
        const { primaries, replicas } = yield* clustered()
        const settings = { ...options, isLent, cluster: { nodes: primaries.map(addressOf) } }
        const [a, b] = [yield* serve("", settings), yield* serve("", settings)]
        yield* use(b.dlock)
        yield* cutOffReplica(primaries[0]!)
        const takeOver = ask(replicas[0]!, (client) => client.cluster("FAILOVER", "TAKEOVER"))
        yield* assertNoSecondHolder(a.dlock, Effect.as(Effect.andThen(kill(primaries[0]!), takeOver), b.dlock))
      }))
  }

  for (const [what, isLent] of clients) {
    test(`G117, R42: A running process becomes no second holder if a cluster's successor has no note, with ${what}`, () =>
      Effect.gen(function*() {
        const { primaries, replicas } = yield* clustered()
        const settings = { ...options, isLent, cluster: { nodes: primaries.map(addressOf) } }
        yield* cutOffReplica(primaries[0]!)
        const [a, b] = [yield* serve("", settings), yield* serve("", settings)]
        yield* use(b.dlock)
        const takeOver = ask(replicas[0]!, (client) => client.cluster("FAILOVER", "TAKEOVER"))
        yield* assertNoSecondHolder(a.dlock, Effect.as(Effect.andThen(kill(primaries[0]!), takeOver), b.dlock))
      }))
  }

  test("G117, R42: A process that starts after an address has moved becomes no second holder", () =>
    Effect.gen(function*() {
      const { primary, replicas: [replica] } = yield* replicated()
      const endpoint = yield* proxyTo(primary)
      const { dlock } = yield* serve(primary.url, options)
      yield* use(dlock)
      yield* cutOffReplica(primary)
      yield* assertNoSecondHolder(
        dlock,
        Effect.gen(function*() {
          yield* kill(primary)
          yield* ask(replica!, (client) => client.replicaof("NO", "ONE"))
          endpoint.retarget(replica!.port)
          return (yield* serveCold(endpoint.url, options)).dlock
        })
      )
    }))
})

describe.concurrent("a cluster whose servers have just started", () => {
  for (const [what, isLent] of clients) {
    test(`G117, R42: Nobody waits when slots move, even those of the notes, with ${what}`, () =>
      Effect.gen(function*() {
        const { primaries } = yield* clustered()
        const [from, to] = [primaries[0]!, primaries[1]!]
        const settings = { ...longGrace, isLent, cluster: { nodes: primaries.map(addressOf) } }
        const { dlock } = yield* serveCold("", settings)
        yield* assertNoGrace(dlock, "{b}")
        yield* moveSlots(from, to, [slotOf("b")])
        yield* assertNoGrace(dlock, "{b}")
        const notes = yield* ask(from, (client) => client.keys("dlock:server:*"))
        assert.isNotEmpty(notes)
        yield* moveSlots(from, to, [...notes.map(slotOf), slotOf("f")])
        for (const one of [dlock, (yield* serveCold("", settings)).dlock]) {
          for (const key of ["{f}", "{b}", "{c}", "{j}"]) yield* assertNoGrace(one, key)
        }
      }))

    test(`G117, R42: Nobody waits if the first map is wrong about the slot of a note, with ${what}`, () =>
      Effect.gen(function*() {
        const { primaries } = yield* clustered()
        const [from, to, seed] = [primaries[0]!, primaries[1]!, primaries[2]!]
        const id = yield* ask(from, (client) => client.cluster("MYID"))
        yield* moveSlots(from, to, [0])
        const owner = () => ask(seed, (client) => client.call("GET", tagOf(0)).catch(String))
        yield* until(() => Effect.runPromise(owner()), (reply) => String(reply).endsWith(`:${to.port}`))
        // Until the next gossip, it is a server that has not heard of the move.
        yield* ask(seed, (client) => client.call("CLUSTER", "SETSLOT", 0, "NODE", id))
        const { dlock } = yield* serveCold("", { ...longGrace, isLent, cluster: { nodes: [addressOf(seed)] } })
        yield* assertNoGrace(dlock, "{b}")
      }))

    test(`G117, R42: Nobody waits while the first slots of a server are stuck in a move, with ${what}`, () =>
      Effect.gen(function*() {
        const { primaries } = yield* clustered()
        for (let slot = 0; slot < 40; slot++) yield* stallSlot(primaries[0]!, primaries[1]!, slot)
        const { dlock } = yield* serveCold("", { ...longGrace, isLent, cluster: { nodes: primaries.map(addressOf) } })
        // This call has no time to wait until later polls have found a slot.
        yield* dlock.withLock(Effect.void, key, { wait: 1 })
        yield* assertNoGrace(dlock, "{b}")
      }))
  }

  test("G117, R42: A caller's client watches a server whose first slot is stuck in a move", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const [from, to] = [primaries[0]!, primaries[1]!]
      const sourceId = yield* ask(from, (client) => client.cluster("MYID"))
      yield* ask(to, (client) => client.call("CLUSTER", "SETSLOT", 0, "IMPORTING", sourceId))
      yield* stallSlot(from, to, 0)
      const { dlock } = yield* serveCold("", {
        ...longGrace,
        isLent: true,
        cluster: { nodes: primaries.map(addressOf) }
      })
      yield* assertNoGrace(dlock, "{b}")
      assert.lengthOf(yield* ask(from, (client) => client.keys("dlock:server:*")), 1)
      for (const server of (yield* dlock.health).servers) assert.notProperty(server, "noGrace")
    }))

  test("G117, R42: No call fails or waits if a plain URL names a shard that lacks the slot of the note", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const { dlock } = yield* serveCold(primaries[1]!.url, longGrace)
      yield* assertNoGrace(dlock, "{c}")
      assert.include((yield* dlock.health).servers[0]?.noGrace, "MOVED")
    }))

  test("R42: A waiter gets the lock promptly if a caller's client takes the release to another server", () =>
    Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const [from, to] = [primaries[0]!, primaries[1]!]
      const settings = { ...longGrace, isLent: true, cluster: { nodes: primaries.map(addressOf) } }
      const [a, b] = [yield* serve("", settings), yield* serve("", settings)]
      const held = yield* a.dlock.lock(key)
      yield* until(() => Effect.runPromise(b.dlock.health), ({ isSubscribed }) => isSubscribed)
      const waiter = yield* Effect.forkChild(b.dlock.lock(key))
      yield* untilWaiting(b.dlock, key, 1)
      // A slot that is moving stops a script that empties its queue.
      yield* Effect.forkChild(b.dlock.lock(key))
      yield* untilWaiting(b.dlock, key, 2)
      // The keys have moved but the slot has not, so no change of the map makes either process ask again.
      const sourceId = yield* ask(from, (client) => client.cluster("MYID"))
      yield* ask(to, (client) => client.call("CLUSTER", "SETSLOT", slotOf(key), "IMPORTING", sourceId))
      yield* stallSlot(from, to, slotOf(key))
      yield* ask(from, (client) => moveKeys(client, to, slotOf(key)))
      yield* held.release
      assert.strictEqual(yield* settles("hand-over", 2 * slack, Fiber.join(waiter)), "success")
    }))
})

describe.concurrent("a server that cannot be watched", () => {
  const limited = (...rules: ReadonlyArray<string>) =>
    Effect.tap(redis, (server) => ask(server, (client) => client.call("ACL", "SETUSER", "default", ...rules)))
  const rewritten = (rewrite: (command: Command) => Command) =>
    Effect.flatMap(redis, (server) => commandProxy(server, rewrite))

  const servers = {
    "without `INFO`": limited("-info"),
    "without `INFO` in scripts": rewritten((command) => command.map((arg) => arg.replaceAll(`"INFO"`, `"SAVE"`))),
    "without a `run_id`": rewritten((command) => /^info$/i.test(command[0]!) ? ["ECHO", "proxy:1"] : command),
    "without a `run_id` in scripts": rewritten((command) => command.map((arg) => arg.replaceAll("run_id:", "no_id:"))),
    "if the key of the note is forbidden": limited("resetkeys", "~dlock:lock:*"),
    "if the key of the note has foreign data": Effect.tap(
      redis,
      (server) => ask(server, (client) => client.set("dlock:server", "web-1"))
    )
  }

  for (const [what, server] of Object.entries(servers)) {
    test(`G117, R42: No call fails or waits ${what}, and the operator learns why`, () =>
      Effect.gen(function*() {
        const { url }: { readonly url: string } = yield* server
        const { dlock, lines } = yield* serveLogged(url, longGrace)
        for (const key of ["first", "next"]) yield* assertNoGrace(dlock, key)
        // `health` needs `INFO` too.
        const noGrace = what === "without `INFO`" ? "`INFO`" : (yield* dlock.health).servers[0]?.noGrace ?? "none"
        const warnings = lines.filter(({ text }) => text.includes("has no grace period"))
        assert.deepStrictEqual(warnings.map(({ text }) => text.includes(noGrace)), [true])
      }))
  }

  /** To a script about a key with `far` in it, the watched server is another one than its own. */
  const shardsBehind = (server: RedisServer) =>
    Effect.gen(function*() {
      const met = { otherShard: false }
      const proxy = yield* commandProxy(server, (command) => {
        if (keysOfScript(command)?.some((key) => key.includes("far")) !== true) return command
        return command.map((arg) =>
          arg.replace(/^(grace \d+ \d+) \w+ (\w+) \w+ /, (_, times: string, former: string) => {
            met.otherShard = true
            return `${times} other ${former} other `
          })
        )
      })
      return { ...proxy, met }
    })

  test("G117, R42: No call fails or waits behind a proxy with several shards", () =>
    Effect.gen(function*() {
      const { met, url } = yield* shardsBehind(yield* redis)
      const { dlock } = yield* serveCold(url, longGrace)
      for (const key of ["near", "far", "farther"]) yield* assertNoGrace(dlock, key)
      assert.isTrue(met.otherShard)
    }))

  for (const [what, isLent] of clients) {
    test(`G117, R42: No call fails or waits behind shards that pose as one node of a cluster, with ${what}`, () =>
      Effect.gen(function*() {
        const server = yield* oneEndpoint
        const proxy = yield* shardsBehind(server)
        yield* ask(server, (client) => client.config("SET", "cluster-announce-port", proxy.port))
        yield* until(
          () => Effect.runPromise(ask(server, (client) => client.cluster("SLOTS"))),
          (slots) => slots.flat(2).includes(proxy.port)
        )
        const { dlock } = yield* serveCold("", { ...longGrace, isLent, cluster: { nodes: [addressOf(proxy)] } })
        for (const key of ["near", "far", "farther"]) yield* assertNoGrace(dlock, key)
        assert.isTrue(proxy.met.otherShard)
      }))
  }
})

test("G117, R42: `dlock inspect` shows the grace of the application, and does not call the lock free", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const inspect = Effect.promise(() => runCli(server.url, ["inspect", "k"]))
    yield* Effect.scoped(Effect.flatMap(serve(server.url, longGrace), ({ dlock }) => use(dlock)))
    assert.strictEqual((yield* inspect).stdout, `lock "k": free, 0 waiting\n`)
    yield* Effect.promise(() => server.restart({ keepData: true }))
    assert.match(
      (yield* inspect).stdout,
      /^lock "k": no holder, 0 waiting\n {2}Redis grants no new locks for another [123]\d[.s].* \(grace period\)\n$/
    )
  }))

test("G117, R42: `dlock release` hands no key to a waiter during the grace of the application", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const { dlock } = yield* serve(server.url, longGrace)
    yield* use(dlock)
    yield* Effect.promise(() => server.restart())
    yield* Effect.forkScoped(onceUp(dlock.withLock(Effect.never, "k")))
    // The command's own `ttl` is shorter.
    const grace = Effect.map(dlock.inspect("k"), ({ grace }) => Duration.toMillis(grace ?? Infinity))
    yield* until(() => Effect.runPromise(grace), (left) => left < longGrace.ttl - 11_000, 20_000)
    yield* Effect.promise(() => runCli(server.url, ["release", "k", "--force"]))
    assert.deepInclude(yield* dlock.inspect("k"), { holders: [], waiting: 1 })
  }))
