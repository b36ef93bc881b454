/** The record of a cron job on the command line. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { connectRedis } from "../store/backends.js"
import { offerOf } from "../store/suites/cronRecords.suite.js"
import { redisUrl } from "../support/needs.js"
import { runCli } from "./support.js"

it.live("`dlock inspect` shows the record in its text, and its JSON and `dlock ls` stay as they were", () =>
  Effect.gen(function*() {
    const prefix = randomUUID()
    const { store } = yield* connectRedis(redisUrl(), { prefix })
    const printed = (...args: ReadonlyArray<string>) =>
      Effect.promise(async () => (await runCli(redisUrl(), [...args, "--prefix", prefix])).stdout)
    const json = yield* printed("inspect", "nightly", "--json")
    const head = `lock "nightly": free, 0 waiting\ncron "nightly": 0 3 * * * Europe/Berlin\n`
    const next = "  next tick 1970-01-01T00:00:20.000Z\n"

    yield* store.advance("nightly", offerOf({ tick: 0, state: "New", attempt: 0 }))
    assert.strictEqual(yield* printed("inspect", "nightly"), head + next)
    yield* store.advance("nightly", offerOf({ state: "Succeeded", attempt: 2, before: "Failed" }))
    assert.strictEqual(
      yield* printed("inspect", "nightly"),
      `${head}  latest tick 1970-01-01T00:00:09.000Z: succeeded, attempt 2\n  the tick before: failed\n${next}`
    )
    assert.strictEqual(yield* printed("inspect", "nightly", "--json"), json)
    assert.notInclude(yield* printed("ls"), "nightly")
  }))
