/** G108, R75 (private runs): errors of any type, and schemas for errors alone. */
import { assert, describe } from "@effect/vitest"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { newKey, untilFollowers } from "../../support/processes.js"
import { runForkedFibers, until } from "../../support/until.js"

export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}
export class Down extends Data.TaggedError("Down")<{ readonly detail: unknown }> {}

export const local = { localErrors: true } as const

/** An error that no payload can hold. */
export const down = new Down({ detail: /pool/ })

export const on = (dlock: Dlock.Service) => Effect.provideService(Dlock.Dlock, dlock)

type Job = Effect.Effect<never, unknown>

/** Lets the job of `lead` fail once `follow` waits for it. Returns the leader's error, and the follower's fiber. */
export const failFor = <A, E>(
  { a, id }: { readonly a: Dlock.Service; readonly id: string },
  error: unknown,
  follow: Effect.Effect<A, E>,
  lead = (job: Job): Effect.Effect<unknown, unknown> => a.fanout(id, job, local)
) =>
  Effect.gen(function*() {
    const [began, end] = [yield* Deferred.make<void>(), yield* Deferred.make<never, unknown>()]
    const leader = yield* Effect.forkChild(
      lead(Effect.andThen(Deferred.succeed(began, undefined), Deferred.await(end)))
    )
    yield* Deferred.await(began)
    const follower = yield* Effect.forkChild(follow)
    yield* untilFollowers(a, id, 1)
    yield* Deferred.fail(end, error)
    return { led: yield* Effect.flip(Fiber.join(leader)), follower }
  })

export const twoProcesses = ({ makeServer }: World) =>
  Effect.gen(function*() {
    const start = yield* makeServer
    return { a: (yield* start).dlock, b: (yield* start).dlock, id: yield* newKey, start }
  })

export const localErrors = (world: World): void => {
  const [{ name, test }, setup] = [world, twoProcesses(world)]

  describe(`local errors on ${name}`, () => {
    for (const [what, detail] of Object.entries({ "is JSON": 1, "is not JSON": /x/, "is huge": "x".repeat(2e6) })) {
      test(`G108: An error that ${what} stays in its process, and the other runs its job once`, () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* setup
          const [theirs, own] = [new Down({ detail }), new Down({ detail })]
          const call = Effect.flip(b.fanout(id, Effect.fail(own), local))
          const { follower, led } = yield* failFor({ a, id }, theirs, call)
          assert.isTrue(led === theirs)
          assert.isTrue((yield* Fiber.join(follower)) === own)
        }))
    }

    test("G108: An error that `schema.error` accepts is shared and cached, and no other is", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const options = { ...local, schema: { error: NotFound }, keep: () => 600_000 }
        const lead = (job: Job) => on(a)(Dlock.fanout(id, job, options))
        const call = on(b)(Dlock.fanout(id, Effect.succeed("own"), options))
        assert.strictEqual(yield* Fiber.join((yield* failFor({ a, id }, down, call, lead)).follower), "own")
        const { follower, led } = yield* failFor({ a, id }, new NotFound(), Effect.flip(call), lead)
        for (const error of [led, yield* Fiber.join(follower), yield* Effect.flip(call)]) {
          assert.instanceOf(error, NotFound)
        }
      }))

    test("G92, R75: No later call joins a private run, and its result is not cached", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const [began, end] = [yield* Deferred.make<void>(), yield* Deferred.make<string>()]
        const call = (job: Effect.Effect<string>) => b.fanout(id, job, { ...local, keep: "1 hour" })
        const slow = Effect.andThen(Deferred.succeed(began, undefined), Deferred.await(end))
        const { follower } = yield* failFor({ a, id }, down, call(slow))
        yield* Effect.andThen(Deferred.await(began), on(a)(Dlock.forget(id)))
        assert.strictEqual(yield* call(Effect.succeed("new")), "new")
        yield* Deferred.succeed(end, "old")
        assert.strictEqual(yield* Fiber.join(follower), "old")
        assert.strictEqual(yield* call(Effect.succeed("newer")), "new")
      }))

    test("R75: A private run stops with its caller", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        let state = "waits"
        const job = Effect.sync(() => state = "runs").pipe(
          Effect.andThen(Effect.never),
          Effect.ensuring(Effect.sync(() => state = "stopped"))
        )
        const { follower } = yield* failFor({ a, id }, down, b.fanout(id, job, local))
        yield* until(() => state === "runs")
        yield* Effect.andThen(Fiber.interrupt(follower), runForkedFibers)
        assert.strictEqual(state, "stopped")
      }))

    test("With `schema: { error }`, an error keeps its class, and a result needs no schema", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* setup
        const job: Effect.Effect<Date, NotFound> = Effect.succeed(new Date(5))
        const call = on(b)(Dlock.fanout(id, job, { schema: { error: NotFound } }))
        const { follower } = yield* failFor({ a, id }, new NotFound(), Effect.flip(call))
        assert.instanceOf(yield* Fiber.join(follower), NotFound)
        assert.deepStrictEqual(yield* call, new Date(5))
      }))
  })
}
