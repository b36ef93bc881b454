/** How docs/setup-in-depth.md lets an Effect job ask for a shutdown: each kind of job runs once, and its layer closes. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import type * as Scope from "effect/Scope"
import { Dlock, Singleton } from "../../../src/index.js"
import { cronsOf } from "../../../src/internal/cron/access.js"
import { dueTick } from "../../support/dueTick.js"
import { redis, serve, test } from "../../support/faults.js"
import { until } from "../../support/until.js"

type Jobs = Layer.Layer<never, unknown, Dlock.Dlock>

const calling = (call: Effect.Effect<unknown, unknown, Dlock.Dlock>): Jobs =>
  Layer.effectDiscard(Effect.forkScoped(Effect.interruptible(Effect.exit(call))))

type Step = Effect.Effect<void, never, Scope.Scope>

const kinds: Readonly<Record<string, (work: Step, ask: Effect.Effect<void>, expression: string) => Jobs>> = {
  "After its call, a job under a lock": (work, ask) =>
    calling(Effect.andThen(Dlock.withLock(Effect.scoped(work), "k"), ask)),
  "After its call, a shared job with a follower": (work, ask) => calling(Effect.andThen(Dlock.fanout("k", work), ask)),
  "As its last step, a leader": (work, ask) => Singleton.layer("k", Effect.andThen(work, ask)),
  "As its last step, a cron job with `recover`": (work, ask, expression) =>
    Singleton.cron("k", expression, Effect.andThen(work, ask), { recover: true, maxRun: Infinity })
}

/** Gets the function that the timer calls. */
type App = (ask: () => unknown) => Layer.Layer<never, unknown>

/** Each runs the application until it has closed. */
const forms: Readonly<Record<string, (app: App) => Effect.Effect<unknown, unknown>>> = {
  "`dispose`": (app) =>
    Effect.promise(() =>
      new Promise((closed) => {
        const runtime = ManagedRuntime.make(app((): void => closed(runtime.dispose())))
        runtime.runFork(Effect.void)
      })
    ),
  "a `Deferred`": (app) =>
    Effect.flatMap(
      Deferred.make<void>(),
      (asked) => Effect.provide(Deferred.await(asked), app(() => Deferred.doneUnsafe(asked, Exit.void)))
    )
}

for (const [form, run] of Object.entries(forms)) {
  describe.concurrent(`G111: a timer that ends the program by ${form}`, () => {
    for (const [kind, jobs] of Object.entries(kinds)) {
      test(`${kind} asks, and runs once although its clean-up takes time`, () =>
        Effect.gen(function*() {
          const server = yield* redis
          const [expression, { dlock: other }] = [
            yield* dueTick(server, "k"),
            yield* serve(server.url, { ttl: "1 minute" })
          ]
          const [lines, mayEnd] = [[] as Array<unknown>, yield* Deferred.make<void>()]
          let runs = 0
          const begin = Effect.andThen(Effect.sync(() => runs++), Deferred.await(mayEnd))
          const work = Effect.andThen(Effect.addFinalizer(() => Effect.sleep(50)), begin)
          const layer = Dlock.layerRedis({ url: server.url, ttl: "1 minute" }).pipe(
            Layer.provideMerge(TestEdition.layerLogger((line) => lines.push(line)))
          )
          const program = yield* Effect.forkScoped(
            run((ask) => Layer.provide(jobs(work, Effect.sync(() => void setTimeout(ask)), expression), layer))
          )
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
