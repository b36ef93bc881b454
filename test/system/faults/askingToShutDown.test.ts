/** How docs/setup.md lets an Effect job ask for a shutdown: each kind of job runs once, and its layer closes. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Dlock, Singleton } from "../../../src/index.js"
import { cronsOf } from "../../../src/internal/cron/access.js"
import { dueTick } from "../../support/dueTick.js"
import { redis, serve, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

type Main = Effect.Effect<unknown, unknown, Dlock.Dlock>

const kinds: Readonly<Record<string, (job: Effect.Effect<void>, expression: string) => Main>> = {
  "a job under a lock": (job) => Dlock.withLock(job, "k"),
  "a leader": (job) => Layer.launch(Singleton.layer("k", job)),
  "a cron job with `recover`": (job, expression) =>
    Layer.launch(Singleton.cron("k", expression, job, { recover: true })),
  "a shared job with a follower": (job) => Dlock.fanout("k", job)
}

/** Each runs a program on the layer until it has closed, and gives it the function that the timer calls. */
const forms: Readonly<
  Record<
    string,
    (layer: Layer.Layer<Dlock.Dlock, unknown>, main: (ask: () => unknown) => Main) => Effect.Effect<unknown, unknown>
  >
> = {
  "`dispose`": (layer, main) =>
    Effect.promise(() =>
      new Promise((closed) => {
        const runtime = ManagedRuntime.make(layer)
        runtime.runFork(main(() => closed(runtime.dispose())))
      })
    ),
  "a `Deferred`": (layer, main) =>
    Effect.gen(function*() {
      const asked = yield* Deferred.make<void>()
      yield* Effect.forkScoped(main(() => Deferred.doneUnsafe(asked, Exit.void)))
      yield* Deferred.await(asked)
    }).pipe(Effect.scoped, Effect.provide(layer))
}

for (const [form, run] of Object.entries(forms)) {
  describe.concurrent(`G111: a timer that ends the program by ${form}`, () => {
    for (const [kind, main] of Object.entries(kinds)) {
      test(`As its last step, ${kind} runs once`, () =>
        Effect.gen(function*() {
          const server = yield* redis
          const [expression, { dlock: other }] = [
            yield* dueTick(server, "k"),
            yield* serve(server.url, { ttl: "1 minute" })
          ]
          const [lines, mayEnd] = [[] as Array<unknown>, yield* Deferred.make<void>()]
          let runs = 0
          const begin = Effect.andThen(Effect.sync(() => runs++), Deferred.await(mayEnd))
          const job = (ask: () => unknown) => Effect.andThen(begin, Effect.sync(() => void setTimeout(ask)))
          const layer = Dlock.layerRedis({ url: server.url, ttl: "1 minute" }).pipe(
            Layer.provideMerge(TestEdition.layerLogger((line) => lines.push(line)))
          )
          const program = yield* Effect.forkScoped(run(layer, (ask) => main(job(ask), expression)))
          yield* until(() => runs > 0)
          const follower = yield* Effect.forkScoped(kind.includes("follower") ? other.fanout("k", begin) : Effect.void)
          if (kind.includes("follower")) {
            yield* until(() => Effect.runPromise(other.inspect("k", "flight")), ({ followers }) => followers === 1)
          }
          yield* Effect.all([Deferred.succeed(mayEnd, undefined), Fiber.join(program), Fiber.join(follower)])
          assert.deepStrictEqual([runs, (yield* other.inspect("k")).used, lines], [1, 0, []])
          const { record } = yield* (yield* cronsOf(other)).inspect("k")
          assert.strictEqual(record?.state, kind.includes("cron") ? "Succeeded" : "New")
        }))
    }
  })
}
