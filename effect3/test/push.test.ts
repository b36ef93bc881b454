/** Effect 3 logs the failure of a fiber that nobody has awaited. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as LogLevel from "effect/LogLevel"
import * as Option from "effect/Option"
import { Dlock } from "../../src/index.js"
import { freePort } from "../../test/support/redisServer.js"

it("A handled failure of `push` is not logged as unhandled", async () => {
  const lines: Array<string> = []
  const error = await Effect.flip(Dlock.push<number, never, never>("id", () => Effect.void)).pipe(
    Effect.scoped,
    Effect.provide(Dlock.layerRedis({ url: `redis://127.0.0.1:${await freePort()}`, commandTimeout: 100 })),
    Effect.withUnhandledErrorLogLevel(Option.some(LogLevel.Error)),
    Effect.provide(Logger.replace(Logger.defaultLogger, Logger.make(({ message }) => lines.push(String(message))))),
    Effect.runPromise
  )
  assert.strictEqual(error._tag, "BackendError")
  assert.deepStrictEqual(lines.filter((line) => line.includes("unhandled")), [])
})
