/** Keys, metadata and options can come from users. They cannot forge a log line, and a refusal stays short. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { Dlock, Lock, Singleton } from "../../../src/index.js"

const odd = "a\nFORGED\r\x1b[31m\x9b\u202e\u2028\u{e0041}"

const messageOf = <A, E, R>(call: () => Effect.Effect<A, E, R>) =>
  Effect.map(Effect.flip(Effect.sandbox(Effect.suspend(call))), (cause) => (Cause.squash(cause) as Error).message)

it.live("Errors and log lines escape the characters that `dlock` escapes", () =>
  Effect.gen(function*() {
    const lines: Array<string> = []
    const logged = TestEdition.loggedTo(({ message }) => lines.push(String(message)))
    const errors = yield* Effect.gen(function*() {
      const hung = Effect.flip(Lock.withLock(Effect.never, odd, { maxHold: 100 }))
      const contenders = [
        messageOf(() => Lock.withLock(Effect.void, odd, { wait: 0 })),
        messageOf(() => Lock.withLock(Effect.void, odd, { wait: 1 })),
        messageOf(() => Effect.scoped(Dlock.multi([odd, "z"]))),
        messageOf(() => Lock.withLock(Effect.void, odd.padEnd(2_000))),
        messageOf(() => Lock.withLock(Effect.void, "k", { ttl: odd as never })),
        messageOf(() => Dlock.fanout(odd, Effect.never, { maxRun: 10 }))
      ]
      const [loss, ...others] = yield* Effect.all([hung, ...contenders], { concurrency: "unbounded" })
      return [(loss as Error).message, ...others.map(String)]
    }).pipe(Effect.provide(Dlock.layerMemoryOptions({ metadata: odd })), logged)
    assert.isNotEmpty(lines)
    for (const text of [...errors, ...lines]) {
      assert.include(text, "FORGED")
      assert.notMatch(text, /[\p{Cc}\p{Cf}\p{Zl}]/u)
    }
  }))

const huge = "x".repeat(5e6)
const cron = (expression: string) =>
  Effect.provide(Effect.void, Singleton.cron("k", expression, Effect.void, { recover: false, maxRun: "1 hour" }))

const refusals: Record<string, () => Effect.Effect<unknown, unknown, Dlock.Dlock>> = {
  "a key": () => Lock.withLock(Effect.void, huge),
  "metadata": () => Lock.withLock(Effect.void, "k", { metadata: huge }),
  "a duration": () => Lock.withLock(Effect.void, "k", { ttl: huge as never }),
  "options that are no object": () =>
    Effect.provide(Effect.void, Singleton.cron("k", "@daily", Effect.void, huge as never)),
  "a cron expression": () => cron(huge),
  "a field of a cron expression": () => cron(`${huge.slice(0, 4_000)} * * * *`),
  "a prefix": () => Effect.provide(Effect.void, Dlock.layerRedis({ url: "redis://127.0.0.1:1", prefix: huge })),
  "a prefix of 1,025 bytes": () =>
    Effect.provide(Effect.void, Dlock.layerRedis({ url: "redis://127.0.0.1:1", prefix: "é".repeat(512) + "x" }))
}

for (const [what, call] of Object.entries(refusals)) {
  it.live(`The refusal of ${what} repeats only its beginning`, () =>
    Effect.gen(function*() {
      const message = yield* Effect.provide(messageOf(call), Dlock.layerMemory)
      assert.match(message, /xxx|ééé/)
      assert.isBelow(message.length, 1_000)
    }))
}
