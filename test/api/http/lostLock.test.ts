import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { Dlock } from "../../../src/index.js"

it.live("G76: A handler that outlasts its lock is logged, and with `Effect.interruptible` it stops", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    for (const isInterruptible of [false, true]) {
      const logged = yield* Deferred.make<unknown>()
      let line: unknown
      const work = Effect.andThen(dlock.forceRelease("k"), Effect.map(Deferred.await(logged), (one) => line = one))
      const handle = dlock.withLock(isInterruptible ? Effect.interruptible(work) : work, "k").pipe(
        Effect.flip,
        Effect.map(({ _tag }) => HttpServerResponse.text(_tag)),
        TestEdition.loggedTo(({ message }) => Deferred.doneUnsafe(logged, Exit.succeed(message))),
        (handler) => HttpEffect.toWebHandler(handler)
      )
      const text = yield* Effect.promise(async () => (await handle(new Request("http://localhost/"))).text())
      assert.deepStrictEqual([text, String(line).includes("still running")], ["LockLostError", !isInterruptible])
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))
