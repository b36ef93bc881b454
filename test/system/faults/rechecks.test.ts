/** R89 (rechecks) on real servers. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { Dlock, PubSubLayer, RedisLayer } from "../../../src/index.js"
import { flightKeysOf } from "../../store/backends.js"
import type { Command } from "../../support/commandProxy.js"
import { commandProxy, keysOfScript, refusal } from "../../support/commandProxy.js"
import type { ServiceOptions } from "../../support/faults.js"
import {
  atMost,
  clientOf,
  commandTimeout,
  nothingUnhandled,
  proxyTo,
  redis,
  serve,
  serveClients,
  serveLogged,
  slack,
  tagOf,
  test,
  timed
} from "../../support/faults.js"
import { fullReadsDuring, fullReadsOf, untilRechecked } from "../../support/rechecks.js"
import { withClient } from "../../support/redisSpy.js"
import { scriptsRun } from "../../support/scripts.js"
import { runForkedFibers, until } from "../../support/until.js"
import { clustered, watched } from "../servers/topologies.js"

const keep = "1 hour"
const patient = { commandTimeout: 10_000, ttl: 30_000 }
const [state, , , outcomes] = flightKeysOf("id", "dlock")

const readOf = (dlock: Dlock.Service) => (value: string) => dlock.fanout("id", Effect.succeed(value), { keep })

/** `far` reaches Redis through the proxy, and rechecks the result "old". */
const setup = (options: ServiceOptions = patient) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    const [proxy, admin] = [yield* proxyTo(server), yield* clientOf(server.url)]
    const [{ close, dlock: far }, { dlock: near }] = [
      yield* serve(proxy.url, options),
      yield* serve(server.url, patient)
    ]
    const read = readOf(far)
    const warm = untilRechecked(server.url, read("old"))
    yield* warm
    return { admin, close, far, near, proxy, read, server, warm }
  })

describe("a rechecked hit", () => {
  test("R89: Repeated hits make one full read a second, and concurrent ones share a script", () =>
    Effect.gen(function*() {
      const { admin, read, server: { url } } = yield* setup()
      const [reads, took] = yield* timed(fullReadsDuring(url, Effect.replicateEffect(read("new"), 200)))
      assert.isAtMost(reads, 1 + took / 1_000)
      const scripts = Effect.promise(() => scriptsRun(admin))
      const before = yield* scripts
      const values = yield* Effect.replicateEffect(read("new"), 320, { concurrency: "unbounded" })
      assert.deepStrictEqual(new Set(values), new Set(["old"]))
      assert.isAtMost((yield* scripts) - before, 20)
    }))

  test("G92, R89: It works with a `keyPrefix`", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const prefixed = serve(`${url}?keyPrefix=app:`, patient)
      const [{ dlock }, { dlock: other }] = [yield* prefixed, yield* prefixed]
      yield* untilRechecked(url, readOf(dlock)("old"))
      yield* other.forget("id")
      assert.strictEqual(yield* readOf(dlock)("new"), "new")
    }))

  test("G92, R89: A call after `forget` does not share a recheck that was sent before it", () =>
    Effect.gen(function*() {
      const { admin, near, proxy, read } = yield* setup()
      const before = yield* Effect.promise(() => scriptsRun(admin))
      proxy.stallDown()
      yield* Effect.forkChild(read("new"))
      yield* until(async () => await scriptsRun(admin) > before)
      yield* near.forget("id")
      const later = yield* Effect.forkChild(read("new"))
      yield* runForkedFibers
      proxy.heal({ deliver: true })
      assert.strictEqual(yield* Fiber.join(later), "new")
    }))

  test("G92, R89: `forget` stays exact under load, whatever characters the id has", () =>
    Effect.gen(function*() {
      const { far, near } = yield* setup()
      for (const id of ["plain", "a{tag}:state", "%7B}{ é🔑\r\n"]) {
        let [version, forgotten, reads] = [0, 0, 0]
        const check = Effect.gen(function*() {
          const least = forgotten
          assert.isAtLeast(yield* far.fanout(id, Effect.sync(() => version), { keep }), least)
          reads++
        })
        const write = Effect.gen(function*() {
          version++
          yield* near.forget(id)
          forgotten = version
          const enough = reads + 100
          yield* until(() => reads >= enough)
        })
        const readers = Effect.replicateEffect(Effect.forever(check), 8, { concurrency: "unbounded" })
        yield* Effect.raceFirst(readers, Effect.replicateEffect(write, 15))
      }
    }))

  test("R89: Each caller applies its own `keep`, `stale` and `accept`", () =>
    Effect.gen(function*() {
      const { far, read, warm } = yield* setup()
      const call = (value: string, options: Parameters<typeof far.fanout<string, never, never>>[2]) =>
        far.fanout("id", Effect.succeed(value), options)
      assert.strictEqual(yield* call("rejected", { keep, accept: (value) => value !== "old" }), "rejected")
      yield* Effect.andThen(warm, Effect.sleep(20))
      assert.strictEqual(yield* call("revalidated", { keep: 10, stale: keep }), "rejected")
      yield* Effect.repeat(call("revalidated", { keep, stale: keep }), { until: (value) => value === "revalidated" })
      yield* far.forget("id")
      yield* Effect.andThen(warm, Effect.sleep(20))
      assert.strictEqual(yield* read("unused"), "old")
      assert.strictEqual(yield* call("younger", { keep: 10 }), "younger")
    }))

  test("R89: It ends with the `keep` of its run, although its key lives on", () =>
    Effect.gen(function*() {
      const { far, read, server } = yield* setup()
      yield* far.forget("id")
      yield* untilRechecked(server.url, far.fanout("id", Effect.succeed("brief"), { keep: 400 }))
      yield* Effect.sleep(410)
      assert.strictEqual(yield* read("new"), "new")
    }))

  test("R66, R89: A later call without `keep` does not overtake a call whose recheck will miss", () =>
    Effect.gen(function*() {
      const { far } = yield* setup()
      yield* Effect.sleep(20)
      const calls = [
        far.fanout("id", Effect.succeed("first"), { keep: 10 }),
        far.fanout("id", Effect.succeed("second"))
      ]
      assert.deepStrictEqual(yield* Effect.all(calls, { concurrency: 2 }), ["first", "first"])
    }))

  for (const loss of ["a flush", "an eviction", "`SWAPDB`", "a restart"] as const) {
    test(`R89: It is not served after ${loss}, and rechecks resume`, () =>
      Effect.gen(function*() {
        const { admin, near, read, server, warm } = yield* setup()
        if (loss === "a flush") yield* Effect.promise(() => admin.flushall())
        else if (loss === "a restart") yield* Effect.promise(() => server.restart())
        else if (loss === "an eviction") {
          yield* Effect.promise(() => admin.config("SET", "maxmemory-policy", "allkeys-lru"))
          yield* Effect.promise(() => admin.config("SET", "maxmemory", "1"))
          yield* until(async () => await admin.exists(state) === 0)
          yield* Effect.promise(() => admin.config("SET", "maxmemory", "0"))
        } else {
          yield* Effect.promise(() => admin.swapdb(0, 1))
        }
        assert.strictEqual(yield* read("new"), "new")
        yield* warm
        yield* near.forget("id")
        assert.strictEqual(yield* read("newer"), "newer")
      }))
  }

  test("R89: After a failover by Sentinel, rechecks go to the new primary", () =>
    Effect.gen(function*() {
      const { name, primary, replicas: [replica], sentinels } = yield* watched({ sentinels: 1 })
      const sentinel = { name, sentinels: sentinels.map(({ port }) => ({ host: "127.0.0.1", port })) }
      const read = readOf((yield* serve(primary.url, { ...patient, sentinel })).dlock)
      yield* untilRechecked(primary.url, read("old"))
      yield* Effect.promise(() => primary.kill())
      yield* until(() => withClient(replica!.url, (client) => client.info()), (info) => info.includes("role:master"))
      const { dlock: near } = yield* serve(replica!.url, patient)
      for (const value of ["new", "newer"]) {
        yield* near.forget("id")
        assert.strictEqual(yield* read(value), value)
        yield* untilRechecked(replica!.url, read(value))
      }
    }))

  for (const fault of ["stalled", "frozen"]) {
    test(`G36, R89: If Redis is ${fault}, calls fail or share one job after one \`commandTimeout\``, () =>
      Effect.gen(function*() {
        const { far, proxy, read, server } = yield* setup({})
        let runs = 0
        const alone = far.fanout("id", Effect.delay(Effect.sync(() => ++runs), 50), { keep, onBackendError: "run" })
        if (fault === "stalled") proxy.stall()
        else server.freeze()
        const calls = Effect.all([Effect.exit(read("new")), alone, alone], { concurrency: 3 })
        const [[exit, ...values], took] = yield* timed(calls)
        assert.deepStrictEqual([tagOf(exit), ...values], ["BackendError", 1, 1])
        atMost("rechecked hits without Redis", took, commandTimeout + slack)
      }))
  }

  test("G36, R89: Calls whose rechecks were sent one after another share the first failure, and one job", () =>
    Effect.gen(function*() {
      const { far, proxy } = yield* setup({})
      let runs = 0
      const alone = far.fanout("id", Effect.sync(() => ++runs).pipe(Effect.delay(1)), { keep, onBackendError: "run" })
      proxy.stall()
      const calls = [0, 40, 80].map((millis) => Effect.delay(alone, millis))
      assert.deepStrictEqual(yield* Effect.all(calls, { concurrency: 3 }), [1, 1, 1])
    }))

  test("R89: Calls with and without `onBackendError` do not split each other's batches", () =>
    Effect.gen(function*() {
      const { admin, far, read } = yield* setup()
      const alone = far.fanout("id", Effect.succeed("new"), { keep, onBackendError: "run" })
      const calls = Array.from({ length: 320 }, (_, i) => i % 2 ? alone : read("new"))
      const before = yield* Effect.promise(() => scriptsRun(admin))
      yield* Effect.all(calls, { concurrency: "unbounded" })
      assert.isAtMost((yield* Effect.promise(() => scriptsRun(admin))) - before, 20)
    }))

  test("G92, R89: A primary that is paused for a switch-over does not serve what its successor has forgotten", () =>
    Effect.gen(function*() {
      const { admin, read } = yield* setup({})
      yield* Effect.promise(() => admin.call("CLIENT", "PAUSE", 60_000, "WRITE"))
      assert.strictEqual(tagOf(yield* Effect.exit(read("new"))), "BackendError")
    }))

  test("R8, R89: A key that Redis refuses fails only its own call", () =>
    Effect.gen(function*() {
      const { admin, far, read, server } = yield* setup()
      const calls = [read("old"), far.fanout("other", Effect.succeed("other"), { keep })]
      yield* untilRechecked(server.url, Effect.all(calls))
      yield* Effect.promise(() => admin.set(state, "foreign"))
      const exits = yield* Effect.forEach(calls, Effect.exit, { concurrency: 2 })
      assert.deepStrictEqual([tagOf(exits[0]!), exits[1]], ["BackendError", Exit.succeed("other")])
    }))

  test("R55, R89: It does not overtake the finish of a run that its process has just served", () =>
    Effect.gen(function*() {
      const { far, read, server } = yield* setup()
      for (let round = 0; round < 5; round++) {
        const value = `${round}`
        const replace = far.fanout("id", Effect.succeed(value), { keep, accept: (found) => found === value })
        assert.strictEqual(yield* Effect.andThen(replace, read("unused")), value)
        yield* untilRechecked(server.url, read("unused"))
      }
    }))

  const others = {
    "RESP2": (url: string) => serve(`${url}?protocol=2`, patient),
    "a caller's client": (url: string) =>
      Effect.flatMap(Effect.all([clientOf(url), clientOf(url)]), (clients) => serveClients(...clients, patient))
  }
  for (const [name, start] of Object.entries(others)) {
    test(`G92, R89: It works with ${name}`, () =>
      Effect.gen(function*() {
        const { near, server: { url } } = yield* setup()
        const read = readOf((yield* start(url)).dlock)
        yield* untilRechecked(url, read("old"))
        yield* near.forget("id")
        assert.strictEqual(yield* read("new"), "new")
      }))
  }

  test("R89: An interrupted reader runs no job, and does not affect the others", () =>
    Effect.gen(function*() {
      const { near, proxy, read } = yield* setup()
      proxy.stallDown()
      yield* near.forget("id")
      const [first, second] = [yield* Effect.forkChild(read("first")), yield* Effect.forkChild(read("second"))]
      yield* runForkedFibers
      yield* Fiber.interrupt(first)
      proxy.heal({ deliver: true })
      assert.strictEqual(yield* Fiber.join(second), "second")
    }))

  test("R89: Closing the layer fails a waiting reader and later ones", () =>
    Effect.gen(function*() {
      const { close, proxy, read } = yield* setup()
      proxy.stall()
      const waiting = yield* Effect.forkChild(read("new"))
      yield* runForkedFibers
      yield* close
      const exits = [yield* Fiber.await(waiting), yield* Effect.exit(read("new"))]
      assert.deepStrictEqual(exits.map(tagOf), ["BackendError", "BackendError"])
    }))

  test("R89: Layers on one connection each see their own prefix", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const clients = yield* Layer.build(Layer.provideMerge(PubSubLayer.layer, RedisLayer.layer({ url })))
      const layers = yield* Effect.forEach(["a", "a", "b"], (prefix) =>
        Layer.build(Dlock.layerOptions({ ...patient, prefix })).pipe(
          Effect.provide(clients),
          Effect.map((context) =>
            Context.get(context, Dlock.Dlock)
          )
        ))
      const readAll = (value: string) => Effect.forEach(layers, (dlock) => readOf(dlock)(value))
      yield* untilRechecked(url, readAll("old"))
      yield* layers[0]!.forget("id")
      assert.deepStrictEqual(yield* readAll("new"), ["new", "new", "old"])
      yield* untilRechecked(url, readAll("new"))
      yield* layers[2]!.forget("id")
      assert.deepStrictEqual(yield* readAll("newer"), ["new", "new", "newer"])
    }))

  test("R89: Neither key of a popular result looks idle", () =>
    Effect.gen(function*() {
      const { admin, read } = yield* setup()
      const idleSeconds = async (key: string) => Number(await admin.object("IDLETIME", key))
      yield* Effect.promise(() => admin.set("unread", ""))
      const isLongEnough = Effect.promise(async () => await idleSeconds("unread") >= 4)
      yield* Effect.repeat(Effect.andThen(Effect.delay(read("new"), 5), isLongEnough), { until: Boolean })
      for (const key of [state, outcomes]) assert.isAtMost(yield* Effect.promise(() => idleSeconds(key)), 2, key)
    }))
})

describe("without rechecks", () => {
  const through = (rewrite: (command: Command) => Command) =>
    Effect.gen(function*() {
      const server = yield* redis
      return { at: [server.url], ...yield* serveLogged((yield* commandProxy(server, rewrite)).url, patient) }
    })
  const hasTwoSlots = (command: Command) =>
    new Set(keysOfScript(command)?.map((key) => /{.*?}/.exec(key)?.[0])).size > 1

  const setups = {
    "a cluster": Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
      return { at: primaries.map(({ url }) => url), ...yield* serveLogged(primaries[0]!.url, { ...patient, cluster }) }
    }),
    "a quorum": Effect.gen(function*() {
      const at = (yield* Effect.replicateEffect(redis, 3)).map(({ url }) => url)
      return { at, ...yield* serveLogged(at[0]!, { ...patient, quorum: at }) }
    }),
    "a server that does not identify itself": through((command) =>
      /^info$/i.test(command[0]!) ? refusal("NOPERM this user has no permissions to run the 'info' command") : command
    ),
    "a proxy that refuses keys of two slots": through((command) =>
      hasTwoSlots(command) ? refusal("CROSSSLOT Keys in request don't hash to the same slot") : command
    )
  }

  for (const [name, start] of Object.entries(setups)) {
    test(`R89: With ${name}, each hit is a full read, and nothing is logged`, () =>
      Effect.gen(function*() {
        yield* nothingUnhandled
        const { at, dlock, lines } = yield* start
        const read = (value: string) =>
          Effect.forEach(["a", "b"], (id) => dlock.fanout(id, Effect.succeed(value), { keep }), { concurrency: 2 })
        yield* read("old")
        const logged = lines.length
        yield* Effect.replicateEffect(read("old"), 20)
        const reads = Effect.map(Effect.forEach(at, fullReadsOf), (counts) => counts.reduce((a, b) => a + b))
        const before = yield* reads
        assert.deepStrictEqual(new Set((yield* Effect.replicateEffect(read("new"), 20)).flat()), new Set(["old"]))
        assert.isAtLeast((yield* reads) - before, 40)
        assert.deepStrictEqual(lines.slice(logged), [])
      }))
  }
})
