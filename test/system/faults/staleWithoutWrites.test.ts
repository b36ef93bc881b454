/** The cache has stale results, and Redis answers reads but refuses writes. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import * as path from "node:path"
import { clientOf, redis, serveLogged, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

/** Enough for a batch. */
const ids = Array.from({ length: 20 }, (_, i) => `id ${i}`)
const keep = 10

/** These tests are about refusals, so a slow start of the server must not end in a timeout. */
const times = { ttl: 10_000, commandTimeout: 5_000 }

const setup = Effect.gen(function*() {
  const { dir, url } = yield* redis
  const admin = yield* clientOf(url)
  const { dlock, lines } = yield* serveLogged(url, times)
  let runs = 0
  const read = (id: string, value: string) =>
    dlock.fanout(id, Effect.as(Effect.sync(() => runs++), value), { keep, stale: "1 hour" })
  const readAll = (value: string) => Effect.forEach(ids, (id) => read(id, value), { concurrency: "unbounded" })
  yield* readAll("old")
  yield* Effect.sleep(2 * keep)
  const warnings = () => lines.filter(({ text }) => text.includes("without a refresh"))
  return { admin, dir, read, readAll, warnings, runs: () => runs - ids.length }
})

describe.concurrent("stale results on a server that refuses writes", () => {
  for (
    const [words, setting, during, after] of [
      ["NOREPLICAS", "min-replicas-to-write", "1", "0"],
      ["MISCONF", "save", "3600 1", ""]
    ] as const
  ) {
    test(`G95, R56: Under ${words} they are served, with one warning and no refresh until it ends`, () =>
      Effect.gen(function*() {
        const { admin, dir, read, readAll, runs, warnings } = yield* setup
        // A failed snapshot stops writes only while `save` is set.
        fs.mkdirSync(path.join(dir, "dump.rdb"))
        yield* Effect.promise(() => admin.bgsave())
        yield* until(() => admin.info("persistence"), (info) => info.includes("bgsave_status:err"))
        yield* Effect.promise(() => admin.config("SET", setting, during))
        assert.strictEqual(yield* read("id 0", "new"), "old")
        assert.deepStrictEqual(yield* readAll("new"), ids.map(() => "old"))
        assert.deepStrictEqual([runs(), warnings().length], [0, 1])
        assert.include(warnings()[0]?.text, words)
        yield* Effect.promise(() => admin.config("SET", setting, after))
        yield* until(() => Effect.runPromise(read("id 0", "new")), (value) => value === "new")
      }))
  }

  test("R66: A quorum replaces them at its other servers", () =>
    Effect.gen(function*() {
      const servers = yield* Effect.all([redis, redis, redis])
      const admin = yield* clientOf(servers[0].url)
      const quorum = servers.map(({ url }) => url)
      const { dlock } = yield* serveLogged(servers[0].url, { ...times, quorum, ttl: 3_000 })
      const read = (id: string, value: string) => dlock.fanout(id, Effect.succeed(value), { keep, stale: "1 hour" })
      const readAll = (value: string) => Effect.forEach(ids, (id) => read(id, value), { concurrency: "unbounded" })
      yield* dlock.withLock(Effect.void, "first")
      yield* readAll("old")
      assert.isNotEmpty(yield* Effect.promise(() => admin.keys("*id*")))
      yield* Effect.promise(() => admin.config("SET", "min-replicas-to-write", "1"))
      yield* until(() => Effect.runPromise(readAll("new")), (values) => !values.includes("old"))
    }))

  test("R40: A replica does not serve them, and the process looks for the primary", () =>
    Effect.gen(function*() {
      const { admin, read, warnings } = yield* setup
      const connections = async () => /total_connections_received:(\d+)/.exec(await admin.info("stats"))?.[1]
      const primary = yield* redis
      // Without a sync, the replica keeps its data.
      primary.freeze()
      const before = yield* Effect.promise(connections)
      yield* Effect.promise(() => admin.replicaof("127.0.0.1", primary.port))
      for (const error of yield* Effect.forEach(ids, (id) => Effect.flip(read(id, "new")), { concurrency: 20 })) {
        assert.include(error.message, "READONLY")
      }
      yield* until(connections, (count) => count !== before)
      assert.isEmpty(warnings())
    }))
})
