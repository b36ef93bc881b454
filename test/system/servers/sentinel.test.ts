/** A primary that sentinels replace. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { nothingUnhandled, serve, serveCold, test } from "../../support/faults.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until, waitFor } from "../../support/until.js"
import type { Watched } from "./topologies.js"
import { ask, watched } from "./topologies.js"
import { underLoad } from "./underLoad.js"

const sentinelOf = ({ name, sentinels }: Watched) => ({
  name,
  sentinels: sentinels.map(({ port }) => ({ host: "127.0.0.1", port }))
})

/** Waits until the last sentinel, which no test disturbs, reports the replica as the primary. */
const untilReplaced = ({ name, replicas: [replica], sentinels }: Watched) =>
  ask(sentinels.at(-1)!, (client) => {
    const address = () => client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)
    return waitFor(address, 30_000, (found) => Array.isArray(found) && Number(found[1]) === replica!.port)
  })

/** Waits until that many processes are subscribed on the server. */
const untilHeardBy = (server: RedisServer, processes: number) =>
  ask(server, (client) => {
    const inboxes = () => client.pubsub("CHANNELS", "dlock:inbox:*")
    return waitFor(inboxes, 20_000, (found) => Array.isArray(found) && found.length === processes)
  })

const replaced = (what: string, replace: (world: Watched) => Effect.Effect<unknown>) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const world = yield* watched()
    const replica = world.replicas[0]!
    yield* underLoad({
      what,
      options: { url: "", sentinel: sentinelOf(world) },
      replace: Effect.andThen(replace(world), untilReplaced(world)),
      untilLeft: (processes) => untilHeardBy(replica, processes),
      url: replica.url
    })
  })

describe("a primary that sentinels watch", () => {
  test("All processes move to the new primary within two seconds of a planned failover", () =>
    replaced(
      "planned failover",
      ({ name, sentinels: [sentinel] }) => ask(sentinel!, (client) => client.call("SENTINEL", "FAILOVER", name))
    ))

  test("All processes move within two seconds after a killed primary is replaced, though a sentinel is frozen", () =>
    replaced("primary killed", ({ primary, sentinels: [sentinel] }) =>
      Effect.promise(() => {
        sentinel!.freeze()
        return primary.kill()
      })))

  test("The backoff and a silent sentinel together delay a lookup of the primary by at most 1.5 seconds", () =>
    Effect.gen(function*() {
      const world = yield* watched({ replicas: 0, sentinels: 1 })
      const { commands, messages } = yield* serve("", { sentinel: sentinelOf(world) })
      const waits = [commands, messages].map((client) => {
        const millis: Array<number> = []
        client.on("reconnecting", (delay: number) => millis.push(delay + client.options.sentinelCommandTimeout!))
        return millis
      })
      yield* Effect.promise(() => world.primary.kill())
      yield* until(() => waits.every(({ length }) => length >= 7))
      assert.isAtMost(Math.max(...waits.flat()), 1_500)
    }))

  test("A primary and its sentinels can require passwords, and errors name the option that is wrong", () =>
    Effect.gen(function*() {
      const user = (name: string) => ["--user", name, "on", ">secret", "~*", "&*", "+@all"]
      const world = yield* watched({ args: user("app"), sentinelArgs: user("watcher") })
      const options = {
        ...sentinelOf(world),
        username: "app",
        password: Redacted.make("secret"),
        sentinelUsername: "watcher"
      }
      const right = yield* serveCold("", { sentinel: { ...options, sentinelPassword: "secret" } })
      yield* Effect.scoped(right.dlock.once("k"))
      const wrong = yield* serveCold("", { sentinel: { ...options, sentinelPassword: "wrong" } })
      assert.include((yield* Effect.flip(wrong.dlock.inspect("k"))).message, "Check the option `sentinelPassword`")
      const unknown = yield* serveCold("", { sentinel: { ...sentinelOf(world), name: "another" } })
      const { message } = yield* Effect.flip(unknown.dlock.inspect("k"))
      assert.include(message, `the primary "another": the sentinels do not know a primary of that name`)
      yield* Effect.forEach(world.sentinels, (sentinel) => Effect.promise(() => sentinel.kill()))
      const alone = yield* serveCold("", { sentinel: sentinelOf(world) })
      assert.include((yield* Effect.flip(alone.dlock.inspect("k"))).message, "Check the option `sentinels`")
      // A connected service keeps working without the sentinels.
      yield* Effect.scoped(right.dlock.once("k"))
    }))
})
