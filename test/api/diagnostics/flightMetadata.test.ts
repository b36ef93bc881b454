/** What people see of the process that runs a shared job. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Dlock } from "../../../src/index.js"
import { longTtl } from "../../support/longTtl.js"
import { sharedRedis } from "../../support/needs.js"
import { newKey } from "../../support/processes.js"

const metadataOf = (dlock: Dlock.Service, id: string, followers: number) =>
  Effect.map(
    Effect.repeat(Effect.tap(dlock.inspect(id, "flight"), Effect.yieldNow), {
      until: (seen) => seen.leader !== undefined && seen.followers === followers
    }),
    ({ leader }) => leader?.metadata
  )

const serve = (metadata: string) =>
  Effect.map(
    Layer.build(Dlock.layerRedis({ ...sharedRedis(), ttl: longTtl, metadata })),
    Context.get(Dlock.Dlock)
  )

it.live("`inspect` shows the metadata of the process that runs a shared job, also after another one has taken over", () =>
  Effect.gen(function*() {
    const [id, first] = yield* Effect.all([newKey, Scope.make()])
    const one = yield* Scope.provide(serve("one of them"), first)
    const two = yield* serve("two")
    yield* Effect.forkChild(Effect.ignore(one.fanout(id, Effect.never)))
    assert.strictEqual(yield* metadataOf(two, id, 0), "one of them")
    yield* Effect.forkChild(two.fanout(id, Effect.never))
    assert.strictEqual(yield* metadataOf(two, id, 1), "one of them")
    yield* Scope.close(first, Exit.void)
    assert.strictEqual(yield* metadataOf(two, id, 0), "two")
  }))

it.live("a memory layer shows its own metadata for a shared job", () =>
  Effect.gen(function*() {
    const dlock = Context.get(yield* Layer.build(Dlock.layerMemoryOptions({ metadata: "a test" })), Dlock.Dlock)
    yield* Effect.forkChild(dlock.fanout("id", Effect.never))
    assert.strictEqual(yield* metadataOf(dlock, "id", 0), "a test")
  }))
