/** `fanoutStream`. */
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { newKey, untilFollowers, untilFound } from "../../support/processes.js"

type Options = Parameters<typeof watch<unknown>>[3]

const keep = "1 hour"

/** Each run gives the parts that the test puts into its queue. "end" ends it, and "fail" fails it. */
const makeSource = <A>() => {
  const runs: Array<{ readonly queue: Queue.Queue<A | "end" | "fail">; isOpen: boolean }> = []
  const stream = Stream.unwrap(Effect.map(Queue.unbounded<A | "end" | "fail">(), (queue) => {
    const run = { queue, isOpen: true }
    runs.push(run)
    const next = Effect.flatMap(
      Queue.take(queue),
      (part): Effect.Effect<readonly [Array<A>, Option.Option<0>], string> =>
        part === "fail"
          ? Effect.fail("failed")
          : Effect.succeed(part === "end" ? [[], Option.none()] : [[part], Option.some(0)])
    )
    return Stream.ensuring(Stream.paginate(0 as const, () => next), Effect.sync(() => run.isOpen = false))
  }))
  const give = (run: number, ...parts: ReadonlyArray<A | "end" | "fail">) =>
    Effect.andThen(
      untilTrue(() => runs.length >= run),
      Effect.forEach(parts, (part) => Effect.suspend(() => Queue.offer(runs[run - 1]!.queue, part)))
    )
  return { stream, runs, give }
}

const untilTrue = (isDone: () => boolean) => untilFound(Effect.sync(isDone), Boolean)

const watch = <A>(
  dlock: Dlock.Service,
  id: string,
  source: Stream.Stream<A, string>,
  options?: Parameters<typeof dlock.fanoutStream<A, string, never>>[2],
  onPart: Effect.Effect<void> = Effect.void
) =>
  Effect.gen(function*() {
    const parts: Array<A> = []
    const fiber = yield* Stream.runForEach(
      dlock.fanoutStream(id, source, options),
      (part) => Effect.andThen(Effect.sync(() => parts.push(part)), onPart)
    ).pipe(
      Effect.match({
        onSuccess: () => "end",
        onFailure: (error) => error instanceof Dlock.FanoutError ? error.reason : error
      }),
      Effect.forkChild
    )
    return {
      parts,
      has: (count: number) => untilTrue(() => parts.length >= count),
      all: Effect.map(Fiber.join(fiber), (end): ReadonlyArray<unknown> => [...parts, end]),
      leave: Fiber.interrupt(fiber)
    }
  })

export const streams = ({ elapse, makeServer, test }: World) => {
  /** `a` runs the source, and it and `b` have seen the first part. */
  const running = (options?: Options) =>
    Effect.gen(function*() {
      const [start, id, source] = [yield* makeServer, yield* newKey, makeSource<unknown>()]
      const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
      const [a, b, c] = [yield* Scope.provide(start, scope), yield* start, yield* start]
      const view = ({ dlock }: typeof a, onPart?: Effect.Effect<void>) =>
        watch(dlock, id, source.stream, options, onPart)
      const own = yield* view(a)
      yield* source.give(1, "one")
      const other = yield* view(b)
      yield* Effect.andThen(own.has(1), other.has(1))
      return { a, b, c, id, ...source, view, own, other, closeLeader: Scope.close(scope, Exit.void) }
    })

  describe("a shared stream", () => {
    test("G121, R91: All viewers get all parts from the first, as they come, and later from the cache", () =>
      Effect.gen(function*() {
        const { a, b, c, give, other, own, runs, view } = yield* running({ keep })
        yield* give(1, "two")
        const viewers = [own, other, yield* view(a), yield* view(b), yield* view(c)]
        for (const viewer of viewers) yield* viewer.has(2)
        yield* give(1, "three", "end")
        for (const viewer of viewers) assert.deepStrictEqual(yield* viewer.all, ["one", "two", "three", "end"])
        assert.deepStrictEqual([yield* (yield* view(c)).all, runs.length], [["one", "two", "three", "end"], 1])
      }))

    test("G121: Parts of any storable type arrive unchanged, live and with the outcome", () =>
      Effect.gen(function*() {
        const { c, give, other, view } = yield* running({ keep })
        const odd = [
          [1, [2]],
          [],
          undefined,
          null,
          "a\nb]\u2028\ud800",
          { 2: 1, b: new Date(0) },
          5n,
          new Map([[1, 2]])
        ]
        yield* Effect.andThen(give(1, ...odd), other.has(1 + odd.length))
        yield* give(1, "end")
        assert.deepStrictEqual(yield* other.all, ["one", ...odd, "end"])
        assert.deepStrictEqual(yield* (yield* view(c)).all, ["one", ...odd, "end"])
      }))

    test("G121: A failure comes after the parts before it", () =>
      Effect.gen(function*() {
        const { give, other, own } = yield* running()
        yield* give(1, "two", "three", "fail")
        for (const viewer of [own, other]) assert.deepStrictEqual(yield* viewer.all, ["one", "two", "three", "failed"])
      }))

    test("R75: With `localErrors`, a failure restarts the viewers of other processes, and begins no private run", () =>
      Effect.gen(function*() {
        const { give, other, own, runs } = yield* running({ localErrors: true })
        yield* give(1, "two", "fail")
        assert.deepStrictEqual(yield* own.all, ["one", "two", "failed"])
        assert.deepStrictEqual([yield* other.all, runs.length], [["one", "two", "Restarted"], 1])
      }))

    test("It can be piped, with or without options", () =>
      Effect.gen(function*() {
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        const all = Stream.make(1, 2).pipe(
          Dlock.fanoutStream(id),
          Stream.concat(Stream.make(3).pipe(Dlock.fanoutStream(id, { keep }))),
          Stream.concat(Stream.make(4).pipe(Dlock.fanoutStream(id, { keep }))),
          Stream.runCollect
        )
        assert.deepStrictEqual([...yield* Effect.provideService(all, Dlock.Dlock, dlock)], [1, 2, 3, 3])
      }))

    for (
      const [second, end] of [
        [["one", "two", "end"], ["one", "two", "end"]],
        [["other", "two"], ["one", "Restarted"]],
        [["end"], ["one", "Restarted"]]
      ]
    ) {
      test(`G121: After a restart with the parts ${second}, a viewer has ${end}`, () =>
        Effect.gen(function*() {
          const { closeLeader, give, other } = yield* running()
          yield* Effect.andThen(closeLeader, give(2, ...second!))
          assert.deepStrictEqual(yield* other.all, end)
        }))
    }

    test("G121: If a plain `fanout` takes over, its result must continue the parts too", () =>
      Effect.gen(function*() {
        const { b, c, closeLeader, id, other } = yield* running()
        yield* other.leave
        const plain = yield* Effect.forkChild(b.dlock.fanout(id, Effect.succeed(["other", "two"])))
        yield* untilFollowers(c.dlock, id, 1)
        const viewer = yield* watch(b.dlock, id, Stream.never)
        yield* Effect.andThen(viewer.has(1), closeLeader)
        assert.deepStrictEqual([yield* viewer.all, yield* Fiber.join(plain)], [["one", "Restarted"], ["other", "two"]])
      }))

    test("G92, R91: A viewer that comes after `forget` sees nothing of the forgotten run", () =>
      Effect.gen(function*() {
        const { a, b, c, give, id, other, view } = yield* running({ keep })
        // A follower orders its callers by time, and the test clock stands still.
        yield* Effect.andThen(elapse(0.05), c.dlock.forget(id))
        const later = [yield* view(a), yield* view(b), yield* view(c)]
        yield* untilFollowers(c.dlock, id, 2)
        yield* Effect.andThen(give(1, "two"), other.has(2))
        yield* Effect.andThen(give(1, "end"), give(2, "new", "end"))
        for (const viewer of later) assert.deepStrictEqual(yield* viewer.all, ["new", "end"])
      }))

    test("G120: `cancel` ends all viewers, and the source", () =>
      Effect.gen(function*() {
        const { c, id, other, own, runs } = yield* running()
        yield* c.dlock.cancel(id)
        for (const viewer of [own, other]) assert.deepStrictEqual(yield* viewer.all, ["one", "Cancelled"])
        yield* untilTrue(() => !runs[0]!.isOpen)
      }))

    test("G120: After `cancel` and `forget`, a viewer gets a new run without waiting for the old one", () =>
      Effect.gen(function*() {
        const { c, give, id, view } = yield* running({ keep })
        yield* Effect.andThen(c.dlock.cancel(id), c.dlock.forget(id))
        const later = yield* view(c)
        yield* give(2, "new", "end")
        assert.deepStrictEqual(yield* later.all, ["new", "end"])
      }))

    test("G121: A viewer that is stuck delays nobody, and the source stops with the last one", () =>
      Effect.gen(function*() {
        const { a, give, id, other, own, runs, view } = yield* running()
        const stuck = yield* view(a, Effect.never)
        yield* Effect.andThen(stuck.has(1), own.leave)
        yield* Effect.andThen(give(1, "two"), other.has(2))
        yield* other.leave
        yield* untilFollowers(a.dlock, id, 0)
        assert.isTrue(runs[0]!.isOpen)
        yield* stuck.leave
        yield* untilTrue(() => !runs[0]!.isOpen)
      }))

    for (const [part, reason] of [["x".repeat(100), "TooLarge"], [new URL("redis://host"), "Encode"]] as const) {
      test(`G39: The source stops at a part that fails the viewers with ${reason}`, () =>
        Effect.gen(function*() {
          const { give, other, own, runs } = yield* running({ maxPayloadBytes: 100 })
          yield* give(1, part)
          for (const viewer of [own, other]) assert.deepStrictEqual(yield* viewer.all, ["one", reason])
          assert.isFalse(runs[0]!.isOpen)
        }))
    }

    test("G39: `Encode` names the part that cannot be stored, with or without a schema", () =>
      Effect.gen(function*() {
        const { dlock } = yield* Effect.flatten(makeServer)
        const source = Stream.make({ link: "a" }, { link: "b" }, { link: new URL("redis://host") })
        const messageWith = (options?: Options) =>
          Effect.flatMap(newKey, (id) => Effect.flip(Stream.runDrain(dlock.fanoutStream(id, source, options))))
            .pipe(Effect.map(String))
        assert.include(yield* messageWith(), "$[2].link is an instance of URL")
        const schema = { success: Schema.Struct({ link: Schema.String }), error: Schema.Never }
        const withSchema = yield* messageWith({ schema })
        assert.include(withSchema, "$[2]: ")
        assert.notInclude(withSchema, "[0]")
      }))

    test("A source that is no stream is a defect that names it", () =>
      Effect.gen(function*() {
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        // @ts-expect-error: that is a source for promises
        const source: Stream.Stream<never> = async function*() {}
        const exit = yield* Effect.exit(Stream.runDrain(dlock.fanoutStream(id, source)))
        assert.include(String(Exit.isFailure(exit) && Cause.squash(exit.cause)), "`fanoutStream` must be a Stream")
      }))

    test("`schema.success` describes one part, whereas `keep`, `accept` and a plain `fanout` get the list", () =>
      Effect.gen(function*() {
        class Token extends Schema.Class<Token>("Token")({ text: Schema.String }) {}
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        const tokens = ["a", "b"].map((text) => new Token({ text }))
        const seen: Array<unknown> = []
        const options: Parameters<typeof watch<Token>>[3] = {
          schema: { success: Token, error: Schema.String },
          keep: (exit) => (seen.push(exit), keep),
          accept: (parts) => seen.push(parts) > 0
        }
        for (const source of [tokens, []].map((all) => Stream.fromIterable(all))) {
          const viewer = yield* watch<Token>(dlock, id, source, options)
          assert.deepStrictEqual(yield* viewer.all, [...tokens, "end"])
          assert.isTrue(viewer.parts[0] instanceof Token)
        }
        assert.deepStrictEqual(seen, [Exit.succeed(tokens), tokens])
        const plain = yield* dlock.fanout<unknown, never, never>(id, Effect.void, { keep })
        assert.deepStrictEqual(plain, [{ text: "a" }, { text: "b" }])
      }))

    test("A result that is no list fails a viewer", () =>
      Effect.gen(function*() {
        const [{ dlock }, id] = [yield* Effect.flatten(makeServer), yield* newKey]
        yield* dlock.fanout(id, Effect.succeed(5), { keep })
        assert.deepStrictEqual(yield* (yield* watch(dlock, id, Stream.empty, { keep })).all, ["Decode"])
      }))
  })
}
