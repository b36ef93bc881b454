/** The cases of `bystanders.test.ts` whose modules Effect 3 lacks, or has in another form. */
import { assert, describe, it } from "@effect/vitest"
import * as Cache from "effect/Cache"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LayerMap from "effect/LayerMap"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as ScopedCache from "effect/ScopedCache"
import type { Program } from "./bystanders.js"
import { assertSpared, makeCast } from "./bystanders.js"

const Resource = Context.Service<"Resource", unknown>("test/Resource")

describe.each<[string, Program]>([
  ["a lock", ({ a }) => a.lock("k")],
  ["a lock under a timeout", ({ timed }) => timed]
])("the loss of %s that is a shared resource", (_, take) => {
  it.each<[string, Program]>([
    ["`Cache`", (cast) =>
      Effect.flatMap(
        Cache.make({ capacity: 9, lookup: (_: string) => Scope.provide(take(cast), cast.app) }),
        (cache) => Cache.get(cache, "k")
      )],
    ["`ScopedCache`", (cast) =>
      Effect.flatMap(
        Scope.provide(ScopedCache.make({ capacity: 9, lookup: (_: string) => take(cast) }), cast.app),
        (cache) => ScopedCache.get(cache, "k")
      )],
    ["`LayerMap`", (cast) =>
      Effect.flatMap(
        Scope.provide(
          LayerMap.make((_: string) => Layer.effect(Resource, take(cast)), { idleTimeToLive: 60_000 }),
          cast.app
        ),
        (map) => Effect.provide(Effect.void, map.get("k"))
      )]
  ])(
    "R83: A fiber that has got it through %s goes on",
    (_, before) => assertSpared((cast) => Effect.andThen(before(cast), cast.bystander), "succeeds")
  )
})

it("R83: A lock under a timeout does not change the scheduler, which other fibers share", async () => {
  const { events, start, timed } = await makeCast()
  // Any change of a frozen object throws.
  const frozen = Effect.flatMap(
    Effect.service(Scheduler.Scheduler),
    (scheduler) => Effect.provideService(timed, Scheduler.Scheduler, Object.freeze({ ...scheduler }))
  )
  await start(frozen)
  assert.deepStrictEqual(events, ["scope succeeds"])
})
