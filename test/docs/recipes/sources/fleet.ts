/** Hosts that share a prefix in Redis, and the means to stop them in the middle of a recipe. */
import * as TestEdition from "#test-edition"
import { Context, Deferred, Effect, Exit, Layer, Scope } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import type { SqlClient } from "effect/sql"
import { randomUUID } from "node:crypto"
import { longTtl } from "../../../support/longTtl.js"
import { redisUrl } from "../../../support/needs.js"
import { untilFound } from "../../../support/processes.js"
import { allKeys, withClient } from "../../../support/redisSpy.js"
import { until } from "../../../support/until.js"

/** A test that begins with an empty database. */
export type Test = (
  name: string,
  body: (
    sql: SqlClient.SqlClient
  ) => Generator<Effect.Effect<unknown, unknown, Scope.Scope | SqlClient.SqlClient>, void, never>
) => void

const url = redisUrl()

/** A job notices a lost lease at its next renewal, after a third of this. */
export const shortTtl = 3_000

export const makeFleet = (ttl = longTtl) => {
  const options = { url, prefix: randomUUID(), ttl }
  const lines: Array<string> = []
  const logged = TestEdition.loggedAsJson((line) => void lines.push(line))
  const layer = Dlock.layerRedis(options)

  const startWith = (layer: Layer.Layer<Dlock.Dlock, unknown>) =>
    Effect.gen(function*() {
      const scope = yield* Scope.fork(yield* Effect.scope)
      const dlock = Context.get(yield* logged(Layer.buildWithScope(Layer.fresh(layer), scope)), Dlock.Dlock)
      yield* untilFound(Effect.orDie(dlock.health), ({ isSubscribed }) => isSubscribed)
      const run = <A, E, R>(call: Effect.Effect<A, E, R>) => logged(Effect.provideService(call, Dlock.Dlock, dlock))
      const fork = <A, E, R>(call: Effect.Effect<A, E, R>) => Effect.forkChild(run(call))
      return { close: Scope.close(scope, Exit.void), dlock, fork, run }
    })

  return {
    layer,
    startWith,
    start: startWith(layer),
    startPromises: Effect.acquireRelease(
      Effect.sync(() => DlockPromise.make(options)),
      (locks) => Effect.promise(() => locks.close())
    ),
    log: () => lines.join("\n"),
    /** Deletes all that Redis has of this fleet, as a restart without persistence does. */
    loseLeases: Effect.promise(async () => {
      const keys = await allKeys(url, `*${options.prefix}*`)
      await withClient(url, (client) => client.del(...keys))
    })
  }
}

/** A step whose first run waits for `open`, or for the end of the test. */
export const makeGate = Effect.gen(function*() {
  const opened = yield* Deferred.make<void>()
  const open = Deferred.succeed(opened, undefined)
  yield* Effect.addFinalizer(() => open)
  const counts = { runs: 0, interrupted: 0 }
  const wait = Effect.onInterrupt(Deferred.await(opened), () => Effect.sync(() => counts.interrupted++))
  const step = Effect.suspend(() => ++counts.runs === 1 ? wait : Effect.void)
  return { counts, open, reached: until(() => counts.runs > 0), step }
})

/** The first column of a query's result. */
export const column = <E>(query: Effect.Effect<ReadonlyArray<object>, E>) =>
  Effect.map(Effect.orDie(query), (rows) => rows.map((row): unknown => Object.values(row)[0]))
