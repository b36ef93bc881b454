/** What a fleet's cron jobs cost Redis. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, Singleton } from "../../../src/index.js"
import { connectRedis } from "../../store/backends.js"
import { offerOf } from "../../store/suites/cronRecords.suite.js"
import { dueTick } from "../../support/dueTick.js"
import { plainCron } from "../../support/plainCron.js"
import { redis } from "../../support/redisServer.js"
import { scriptsRun } from "../../support/scripts.js"
import { until } from "../../support/until.js"

it.live("With 50 instances and 20 jobs, each costs three scripts a tick, and two more for every 5 seconds of the run", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const { client, store } = yield* connectRedis(url)
    const [keys, runSeconds] = [Array.from({ length: 20 }, (_, i) => `job-${i}`), 7]
    const connect = Effect.suspend(() => Layer.build(Dlock.layerRedis({ url, prefix: "test" })))
    const instances = yield* Effect.replicateEffect(connect, 50)
    const subscribed = Effect.repeat(Dlock.health, { until: ({ isSubscribed }) => isSubscribed })
    for (const instance of instances) yield* Effect.provide(subscribed, instance)

    // With a record, the tick also runs if a busy machine starts the instances after it.
    const tick = new Date(Math.ceil(Date.now() / 1_000 + 3) * 1_000)
    const daily = `${tick.getUTCSeconds()} ${tick.getUTCMinutes()} ${tick.getUTCHours()} * * *`
    const record = offerOf({ schedule: `${daily} UTC`, tick: 0, state: "New", attempt: 0, next: tick.getTime() })
    for (const key of keys) yield* store.advance(key, record)

    const scripts = Effect.promise(() => scriptsRun(client))
    const before = yield* scripts
    const done: Array<string> = []
    for (const key of keys) {
      const job = Singleton.cron(
        key,
        daily,
        Effect.delay(Effect.sync(() => done.push(key)), runSeconds * 1_000),
        plainCron
      )
      for (const instance of instances) yield* Effect.provide(Layer.build(Layer.fresh(job)), instance)
    }
    yield* until(() => done.length >= keys.length)
    // The others look once more.
    yield* Effect.sleep("6 seconds")
    const atStart = 1
    const each = ((yield* scripts) - before) / instances.length / keys.length - atStart
    assert.sameMembers(done, keys)
    assert.isAbove(each, 1)
    assert.isAtMost(each, 3 + 2 * runSeconds / 5)
  }))

it.live("R93: A job that is never paused spends no command on pauses, and stores no field for them", () =>
  Effect.gen(function*() {
    const server = yield* redis
    const { client } = yield* connectRedis(server.url)
    const record = "dlock:lock:{k}:cron"
    const expression = yield* dueTick(server, "k")
    const monitor = yield* Effect.acquireRelease(
      Effect.promise(() => client.monitor()),
      (monitor) => Effect.sync(() => monitor.disconnect())
    )
    const commands: Array<string> = []
    monitor.on("monitor", (_: string, [command = "", key]: ReadonlyArray<string>, source: string) => {
      if (key === record && (source === "lua" || command === "hkeys")) commands.push(command)
    })
    yield* Effect.provide(
      until(() => client.hget(record, "record"), (text) => /"state":"Succeeded"/.test(text ?? "")),
      Layer.provide(Singleton.cron("k", expression, Effect.void, plainCron), Dlock.layerRedis({ url: server.url }))
    )
    assert.sameMembers(yield* Effect.promise(() => client.hkeys(record)), ["record", "tick", "step", "at"])
    yield* until(() => commands.includes("hkeys"))
    // Two reads, the start and the end. The read that follows races with the shutdown.
    const write = "HMGET HDEL HSET PEXPIREAT"
    assert.match(commands.join(" "), new RegExp(`^HMGET HMGET ${write} ${write}( HMGET)? hkeys$`))
  }))
