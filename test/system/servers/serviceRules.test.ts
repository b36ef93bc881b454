/** Proxies and managed services that have rules of their own for scripts. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { hashTagOf } from "../../../src/internal/port/key.js"
import { slotOf, tagOf } from "../../../src/internal/redis/driver/slots.js"
import { probeKeyOutside } from "../../../src/internal/redis/redisStore.js"
import type { Command } from "../../support/commandProxy.js"
import { commandProxy, keysOfScript, refusal } from "../../support/commandProxy.js"
import {
  clientOf,
  proxyTo,
  redis,
  redisWith,
  serveCold,
  serveLogged,
  test,
  untilWaiting
} from "../../support/faults.js"
import { until } from "../../support/until.js"

const unbounded = { concurrency: "unbounded" } as const

test("R51: On a server that does not identify itself, only a request for several keys mixes hash tags", () =>
  Effect.gen(function*() {
    const scripts: Array<ReadonlyArray<string>> = []
    const { url } = yield* commandProxy(yield* redis, (command) => {
      scripts.push(keysOfScript(command) ?? [])
      return /^info$/i.test(command[0]!) ? ["ECHO", "proxy:1"] : command
    })
    const { close, dlock } = yield* serveCold(url)
    // The first two are in one slot.
    const keys = ["a", tagOf(slotOf("a")), "b", "c", "{d}1", "{d}2"]
    yield* Effect.all([
      ...keys.map((key) => Effect.asVoid(dlock.once(key))),
      dlock.withMulti(Effect.void, ["x", "y"])
    ], unbounded)
    yield* Effect.forkScoped(Effect.forEach(keys, (key) => dlock.fanout(key, Effect.never), unbounded))
    const isRenewed = (name: string) => scripts.filter((keys) => keys.some((key) => key.includes(name))).length > 2
    yield* until(() => isRenewed("lock:{a}") && isRenewed("flight:{a}"))
    yield* close
    const mixed = scripts.map((keys) => [...new Set(keys.map(hashTagOf))]).filter((tags) => tags.length > 1)
    assert.deepStrictEqual(mixed, [["x", "y"], ["x", "y"]])
  }))

test("R51: A batch is split after a CROSSSLOT error that names its keys", () =>
  Effect.gen(function*() {
    const { url } = yield* commandProxy(yield* redis, (command) => {
      const keys = keysOfScript(command) ?? []
      return new Set(keys.map(slotOf)).size > 1 ? refusal(`CROSSSLOT Several slots (first-key='${keys[0]}')`) : command
    })
    const { dlock } = yield* serveCold(url)
    yield* dlock.withLock(Effect.void, "first")
    yield* Effect.all(Array.from({ length: 20 }, (_, i) => dlock.once(`subscription:${i}`)), unbounded)
  }))

test("If a server refuses TIME in scripts, the error says so", () =>
  Effect.gen(function*() {
    // Scripts may not call SAVE, and the refusal does not name the command.
    const { url } = yield* commandProxy(
      yield* redis,
      (command) => command.map((arg) => arg.replace(`"TIME"`, `"SAVE"`))
    )
    const { dlock } = yield* serveCold(url)
    const errors = [yield* Effect.flip(dlock.once("a")), yield* Effect.flip(dlock.fanout("a", Effect.void))]
    for (const { message } of errors) assert.include(message, "refuses the command TIME in scripts")
  }))

const needsKeys = (command: Command): Command =>
  keysOfScript(command)?.length === 0 ? refusal("ERR a script needs a key") : command

const keyRules = {
  "refuses scripts without keys": { rewrite: needsKeys, pattern: "~dlock:*" },
  "allows only the keys of locks": { rewrite: (command: Command) => command, pattern: "~dlock:lock:*" }
}

for (const [rule, { pattern, rewrite }] of Object.entries(keyRules)) {
  test(`If a server ${rule}, messages arrive, locks are listed, and a dead connection is replaced`, () =>
    Effect.gen(function*() {
      const server = yield* redis
      const admin = yield* clientOf(server.url)
      yield* Effect.promise(() => admin.acl("SETUSER", "default", "resetkeys", pattern))
      const proxy = yield* proxyTo(yield* commandProxy(server, rewrite))
      const { dlock } = yield* serveCold(proxy.url, { ttl: 60_000, commandTimeout: 15_000 })
      yield* dlock.once("a")
      yield* until(async () => (await admin.info("commandstats")).includes("cmdstat_publish"))
      assert.lengthOf([...yield* Stream.runCollect(dlock.list())], 1)
      proxy.stall()
      proxy.heal({ leaveDead: true })
      yield* dlock.once("b")
    }))
}

/** A cluster of two primaries, each behind a proxy whose port it announces. */
const clusterBehind = (rewrite: (command: Command) => Command) =>
  Effect.gen(function*() {
    const nodes = yield* Effect.forEach([0, 8_192], (first) =>
      Effect.gen(function*() {
        const server = yield* redisWith({ args: ["--cluster-enabled", "yes"] })
        const { port } = yield* commandProxy(server, rewrite)
        const admin = yield* clientOf(server.url)
        yield* Effect.promise(async () => {
          await admin.config("SET", "cluster-announce-port", port)
          await admin.config("SET", "cluster-announce-bus-port", server.port + 10_000)
          await admin.call("CLUSTER", "ADDSLOTS", ...Array.from({ length: 8_192 }, (_, i) => first + i))
        })
        return { admin, port, server }
      }))
    yield* Effect.promise(() => nodes[0]!.admin.cluster("MEET", "127.0.0.1", nodes[1]!.server.port))
    for (const { admin } of nodes) yield* until(async () => /cluster_state:ok/.test(await admin.cluster("INFO")))
    return { nodes: nodes.map(({ port }) => ({ host: "127.0.0.1", port })) }
  })

test("R25: On a cluster that needs keys and drops the messages of scripts, the process warns and waiters poll", () =>
  Effect.gen(function*() {
    const cluster = yield* clusterBehind((command) => {
      // Every script is sent with its text, so that it can be changed.
      if (/^evalsha$/i.test(command[0]!)) return refusal("NOSCRIPT No matching script")
      return needsKeys(command).map((arg) => arg.replaceAll(`"PUBLISH",`, `"PUBLISH","elsewhere"..`))
    })
    const options = { cluster, ttl: 60_000, commandTimeout: 2_000 }
    const { dlock: holder } = yield* serveCold("", options)
    // One key for each primary.
    yield* Effect.forEach(["a", "b"], (key) => holder.once(key))
    for (const isLent of [false, true]) {
      const { dlock, lines } = yield* serveLogged("", { ...options, isLent })
      yield* until(() => lines.some(({ text }) => /waiters are slower.*do not reach/.test(text)))
      assert.lengthOf([...yield* Stream.runCollect(dlock.list())], 2)
      const held = yield* holder.once("c")
      const waiter = yield* Effect.forkChild(dlock.withLock(Effect.void, "c", { wait: 2_500 }))
      yield* untilWaiting(holder, "c", 1)
      yield* held.release
      yield* Fiber.join(waiter)
    }
  }))

test("R25: The key of the test message is never in the slot of the inbox", () =>
  Effect.sync(() => assert.notStrictEqual(slotOf(probeKeyOutside("dlock", "0")), slotOf("0"))))
