/** R89 (tracked hits) on real servers. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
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
  redisWith,
  serve,
  serveClients,
  serveLogged,
  slack,
  tagOf,
  test,
  timed
} from "../../support/faults.js"
import { needsRedis7 } from "../../support/needs.js"
import { commandCounts, withClient } from "../../support/redisSpy.js"
import { scriptsDuring, untilTracked } from "../../support/trackedHits.js"
import { runForkedFibers, until } from "../../support/until.js"
import { clustered, watched } from "../servers/topologies.js"

const keep = "1 hour"
const patient = { commandTimeout: 10_000, ttl: 30_000 }
const [state, , , outcomes] = flightKeysOf("id", "dlock")

const readOf = (dlock: Dlock.Service) => (value: string) => dlock.fanout("id", Effect.succeed(value), { keep })

/** `far` reaches Redis through the proxy, and tracks the result "old". */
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
    const track = untilTracked(server.url, read("old"))
    yield* track
    return { admin, close, far, near, proxy, read, server, track }
  })

describe("a tracked hit", () => {
  test("R89: Repeated hits run one script a second, and concurrent ones share a `TIME`", () =>
    Effect.gen(function*() {
      const { read, server: { url } } = yield* setup()
      const [scripts, took] = yield* timed(scriptsDuring(url, Effect.replicateEffect(read("new"), 200)))
      assert.isAtMost(scripts, 1 + took / 1_000)
      const times = Effect.promise(async () => (await commandCounts(url))["time"] ?? 0)
      const before = yield* times
      const values = yield* Effect.replicateEffect(read("new"), 320, { concurrency: "unbounded" })
      assert.deepStrictEqual(new Set(values), new Set(["old"]))
      assert.isAtMost((yield* times) - before, 20)
    }))

  test("G92, R89: It works with a `keyPrefix`", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const prefixed = serve(`${url}?keyPrefix=app:`, patient)
      const [{ dlock }, { dlock: other }] = [yield* prefixed, yield* prefixed]
      yield* untilTracked(url, readOf(dlock)("old"))
      yield* other.forget("id")
      assert.strictEqual(yield* readOf(dlock)("new"), "new")
    }))

  test("G92, R89: A call after `forget` waits for the report that is still in transit", () =>
    Effect.gen(function*() {
      const { near, proxy, read } = yield* setup()
      proxy.stallDown()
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
      const { far, read, track } = yield* setup()
      const call = (value: string, options: Parameters<typeof far.fanout<string, never, never>>[2]) =>
        far.fanout("id", Effect.succeed(value), options)
      assert.strictEqual(yield* call("rejected", { keep, accept: (value) => value !== "old" }), "rejected")
      yield* Effect.andThen(track, Effect.sleep(20))
      assert.strictEqual(yield* call("revalidated", { keep: 10, stale: keep }), "rejected")
      yield* Effect.repeat(call("revalidated", { keep, stale: keep }), { until: (value) => value === "revalidated" })
      yield* far.forget("id")
      yield* Effect.andThen(track, Effect.sleep(20))
      assert.strictEqual(yield* read("unused"), "old")
      assert.strictEqual(yield* call("younger", { keep: 10 }), "younger")
    }))

  test("R89: It ends with the `keep` of its run, although its key lives on", () =>
    Effect.gen(function*() {
      const { far, read, server } = yield* setup()
      yield* far.forget("id")
      yield* untilTracked(server.url, far.fanout("id", Effect.succeed("brief"), { keep: 400 }))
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

  for (const loss of ["a flush", "an eviction", "a `forget` whose report is lost", "a restart"] as const) {
    test(`R89: It is not served after ${loss}, and tracking resumes`, () =>
      Effect.gen(function*() {
        const { admin, near, proxy, read, server, track } = yield* setup()
        if (loss === "a flush") yield* Effect.promise(() => admin.flushall())
        else if (loss === "a restart") yield* Effect.promise(() => server.restart())
        else if (loss === "an eviction") {
          yield* Effect.promise(() => admin.config("SET", "maxmemory-policy", "allkeys-lru"))
          yield* Effect.promise(() => admin.config("SET", "maxmemory", "1"))
          yield* until(async () => await admin.exists(state) === 0)
          yield* Effect.promise(() => admin.config("SET", "maxmemory", "0"))
        } else {
          proxy.stallDown()
          yield* near.forget("id")
          proxy.heal()
        }
        assert.strictEqual(yield* read("new"), "new")
        yield* track
        yield* near.forget("id")
        assert.strictEqual(yield* read("newer"), "newer")
      }))
  }

  test("R89: After a failover by Sentinel, the new primary reports the changes", () =>
    Effect.gen(function*() {
      const { name, primary, replicas: [replica], sentinels } = yield* watched({ sentinels: 1 })
      const sentinel = { name, sentinels: sentinels.map(({ port }) => ({ host: "127.0.0.1", port })) }
      const read = readOf((yield* serve(primary.url, { ...patient, sentinel })).dlock)
      yield* untilTracked(primary.url, read("old"))
      yield* Effect.promise(() => primary.kill())
      yield* until(() => withClient(replica!.url, (client) => client.info()), (info) => info.includes("role:master"))
      const { dlock: near } = yield* serve(replica!.url, patient)
      for (const value of ["new", "newer"]) {
        yield* near.forget("id")
        assert.strictEqual(yield* read(value), value)
        yield* untilTracked(replica!.url, read(value))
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
        atMost("tracked hits without Redis", took, commandTimeout + slack)
      }))
  }

  test("R89: The probe does not close a connection whose round trip takes a third of `commandTimeout`", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const { commands, dlock } = yield* serve(proxy.url, { ...patient, commandTimeout: 900 })
      const read = readOf(dlock)("old")
      yield* read
      const socket = commands.stream
      proxy.delay(150)
      yield* Effect.replicateEffect(read, 7)
      proxy.delay(0)
      yield* untilTracked(server.url, read)
      assert.strictEqual(commands.stream, socket)
    }))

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

  test("R89: Layers on one connection each get their reports", () =>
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
      yield* untilTracked(url, readAll("old"))
      yield* layers[0]!.forget("id")
      assert.deepStrictEqual(yield* readAll("new"), ["new", "new", "old"])
      yield* untilTracked(url, readAll("new"))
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

describe("without tracking", () => {
  const through = (rewrite: (command: Command) => Command) =>
    Effect.gen(function*() {
      const server = yield* redis
      return { at: [server.url], ...yield* serveLogged((yield* commandProxy(server, rewrite)).url, patient) }
    })
  const denying = (rule: string) =>
    Effect.gen(function*() {
      const { url } = yield* redisWith({ args: ["--user", "default", "on", "nopass", "~*", "&*", "+@all", rule] })
      return { at: [url], ...yield* serveLogged(url, patient) }
    })
  const noReplicationId = `return (redis.call("INFO"):gsub("master_replid[^\\n]*\\n", ""))`
  const hasTwoSlots = (command: Command) =>
    new Set(keysOfScript(command)?.map((key) => /{.*?}/.exec(key)?.[0])).size > 1

  const setups = {
    "RESP2": Effect.gen(function*() {
      const { url } = yield* redis
      return { at: [url], ...yield* serveLogged(`${url}?protocol=2`, patient) }
    }),
    "a caller's client": Effect.gen(function*() {
      const { url } = yield* redis
      return { at: [url], lines: [], ...yield* serveClients(yield* clientOf(url), yield* clientOf(url), patient) }
    }),
    "a cluster": Effect.gen(function*() {
      const { primaries } = yield* clustered()
      const cluster = { nodes: primaries.map(({ port }) => ({ host: "127.0.0.1", port })) }
      return { at: primaries.map(({ url }) => url), ...yield* serveLogged(primaries[0]!.url, { ...patient, cluster }) }
    }),
    "a quorum": Effect.gen(function*() {
      const at = (yield* Effect.replicateEffect(redis, 3)).map(({ url }) => url)
      return { at, ...yield* serveLogged(at[0]!, { ...patient, quorum: at }) }
    }),
    "a server without a replication ID": through((command) =>
      /^info$/i.test(command[0]!) ? ["EVAL", noReplicationId, "0"] : command
    ),
    "a proxy that refuses keys of two slots": through((command) =>
      hasTwoSlots(command) ? refusal("CROSSSLOT Keys in request don't hash to the same slot") : command
    ),
    "an ACL without `client|tracking`": denying("-client|tracking"),
    "an ACL without `client|caching`": denying("-client|caching")
  }

  for (const [name, start] of Object.entries(setups)) {
    test(`R89: With ${name}, a script serves each hit, and nothing is logged`, (context) =>
      Effect.gen(function*() {
        if (name.includes("ACL")) needsRedis7(context, "rules that deny a subcommand")
        yield* nothingUnhandled
        const { at, dlock, lines } = yield* start
        const read = readOf(dlock)
        yield* read("old")
        const logged = lines.length
        yield* Effect.replicateEffect(read("old"), 20)
        const scripts = Effect.promise(async () =>
          (await Promise.all(at.map(commandCounts))).reduce((sum, counts) => sum + (counts["evalsha"] ?? 0), 0)
        )
        const before = yield* scripts
        assert.deepStrictEqual(new Set(yield* Effect.replicateEffect(read("new"), 20)), new Set(["old"]))
        assert.isAtLeast((yield* scripts) - before, 20)
        assert.deepStrictEqual(lines.slice(logged), [])
      }))
  }
})
