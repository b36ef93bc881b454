/** What each format has left in Redis, as `record.mjs` has recorded it, is read by the present sources. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as fs from "node:fs"
import { Dlock, Fencing, Singleton, Ticket } from "../../src/index.js"
import { clientOf, redis, test } from "../support/faults.js"
import { longLimit } from "../support/longLimit.js"
import { until } from "../support/until.js"

interface Recording {
  readonly at: number
  readonly has: Readonly<Record<string, any>>
  readonly keys: ReadonlyArray<readonly [key: string, type: string, ttl: number, value: any]>
}

const folder = new URL("releases/", import.meta.url)

/** Moves all times by whole seconds to the present. Fences get an hour more, so that the clock alone gives lower ones. */
const read = (file: string): Recording => {
  const text = fs.readFileSync(new URL(file, folder), "utf8")
  const millis = 1_000 * Math.floor((Date.now() - JSON.parse(text).at) / 1_000)
  return JSON.parse(
    text.replace(/\b\d{13}\b/g, (time) => `${Number(time) + millis}`)
      .replace(/\b\d{16}\b/g, (fence) => `${Number(fence) + 1_000 * (millis + 3_600_000)}`)
  )
}

const cached = (id: string, keep: "30 days" | (() => "30 days") = "30 days") =>
  Dlock.fanout(id, Effect.succeed("not cached"), { keep })

for (const file of fs.readdirSync(folder)) {
  test(`What ${file.replace(".json", "")} has stored still counts`, () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const [client, { has, keys }] = [yield* clientOf(url), read(file)]
      for (const [key, type, ttl, value] of keys) {
        const write = type === "string"
          ? ["SET", value]
          : type === "hash"
          ? ["HSET", ...value]
          : ["ZADD", ...value.toReversed()]
        yield* Effect.promise(() => client.call(write[0], key, ...write.slice(1)))
        if (ttl > 0) yield* Effect.promise(() => client.pexpire(key, ttl))
      }
      const layer = Dlock.layerRedis({ url, ttl: 3_000, graceAfterRestart: 3_000, commandTimeout: longLimit })
      yield* Effect.gen(function*() {
        assert.isAbove((yield* Dlock.lock("released")).fencingToken, has["fence"] ?? 0)
        assert.deepInclude({ ...yield* Effect.flip(Dlock.once("reserved")) }, { reason: "Held" })
        assert.strictEqual((yield* Dlock.inspect("permits", "semaphore")).used, 2)
        assert.deepStrictEqual<unknown>(yield* cached("json"), { list: [1, "]"] })
        if (has["date"]) assert.deepStrictEqual<unknown>(yield* cached("date"), new Date(5))
        if (has["failure"]) assert.strictEqual<unknown>(yield* Effect.flip(cached("failure", () => "30 days")), "no")
        if (has["ticket"]) yield* Dlock.adopt(Schema.decodeUnknownSync(Ticket.Ticket)(has["ticket"]))
        if (has["mark"]) {
          const late = Fencing.write(client, { key: "mark", fencingToken: 1 }, "mark", "SET", "old")
          assert.deepInclude({ ...yield* Effect.flip(late) }, { reason: "Superseded" })
        }
        if (!has["cron"]) return
        // The recorded tick was running. A later one names its state.
        yield* Layer.build(Singleton.cron("cron", "* * * * * *", Effect.never))
        const record = () => client.hget("dlock:lock:{cron}:cron", "record")
        yield* until(record, (text) => /"before":"(Unfinished|Missed)"/.test(text ?? ""))
      }).pipe(Effect.scoped, Effect.provide(layer))
    }))
}
