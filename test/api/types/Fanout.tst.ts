/**
 * What may be shared without a schema, by its type. Nothing here runs: `npm run check` compiles it with ioredis 6,
 * `npm run test-types` with ioredis 5.
 */
import type { DlockError, Fanout } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { expectTypeOf } from "vitest"

type Own = DlockError.BackendError | DlockError.FanoutError | DlockError.InvalidKeyError

interface Tree {
  readonly name: string
  readonly children: ReadonlyArray<Tree>
}

class Gone extends Data.TaggedError("Gone")<{ readonly id: number; readonly tags: ReadonlyArray<string> }> {}
class Missing extends Schema.TaggedError<Missing>()("Missing", { id: Schema.Number }) {}
class At extends Schema.TaggedError<At>()("At", { at: Schema.Date }) {}
class WithMethod {
  constructor(readonly n: number) {}
  twice() {
    return this.n * 2
  }
}

// JSON, and errors of JSON fields.

expectTypeOf(Dlock.fanout("k", Effect.succeed({ n: 1, s: "s", b: true, nothing: null, list: [1, 2] })))
  .toEqualTypeOf<
    Effect.Effect<{ n: number; s: string; b: boolean; nothing: null; list: Array<number> }, Own, Dlock.Dlock>
  >()

declare const tree: Effect.Effect<Tree, Gone | Missing>
expectTypeOf(Dlock.fanout("k", tree)).toEqualTypeOf<Effect.Effect<Tree, Gone | Missing | Own, Dlock.Dlock>>()

expectTypeOf(Dlock.fanout("k", Effect.void)).toEqualTypeOf<Effect.Effect<void, Own, Dlock.Dlock>>()
expectTypeOf(Dlock.fanout("k", Effect.fail("words" as const), { keep: "1 minute" }))
  .toEqualTypeOf<Effect.Effect<never, "words" | Own, Dlock.Dlock>>()
declare const optional: Effect.Effect<{ readonly a?: string }>
Dlock.fanout("k", optional)
expectTypeOf<Fanout.Json<Tree>>().toEqualTypeOf<Tree>()

// What can be stored besides JSON.

interface Row {
  readonly id: bigint
  readonly at: Date | null
  readonly photo?: Buffer
  readonly raw: Uint8Array
  readonly byName: Map<string, Row>
  readonly tags: ReadonlySet<string>
  readonly pair: [Date, number]
}
declare const rows: Effect.Effect<Array<Row>>
expectTypeOf(Dlock.fanout("k", rows)).toEqualTypeOf<Effect.Effect<Array<Row>, Own, Dlock.Dlock>>()
rows.pipe(Dlock.fanout("k", { keep: "1 minute", accept: ([row]) => row?.id === 1n }))
Dlock.push("k", (_: Exit.Exit<Row, DlockError.BackendError | DlockError.FanoutError>) => Effect.void)
// @ts-expect-error `Json` still means JSON
export const json: Fanout.Json<{ at: Date }> = { at: new Date() }

// A generic wrapper that repeats the check for JSON.
type Checked<A, E> = [A] extends [Fanout.Json<A>] ? [E] extends [Fanout.JsonError<E>] ? unknown : Fanout.NotJson<E>
  : Fanout.NotJson<A>
export const wrapper = <A, E, R>(job: Effect.Effect<A, E, R> & Checked<A, E>) => Dlock.fanout<A, E, R>("k", job)

// What cannot be stored.

// @ts-expect-error a URL
Dlock.fanout("k", Effect.succeed(new URL("http://a.example")))
// @ts-expect-error a RegExp inside
Dlock.fanout("k", Effect.succeed({ list: [{ at: new Date(), pattern: /a/ }] }))
// @ts-expect-error a Map of unknown values
Dlock.fanout("k", Effect.succeed(new Map<string, unknown>()))
// @ts-expect-error a Set of objects with methods
Dlock.fanout("k", Effect.succeed({ tags: new Set<RegExp>() }))
// @ts-expect-error a bigint as a failure
Dlock.fanout("k", Effect.fail(1n))
// @ts-expect-error an Option
Dlock.fanout("k", Effect.succeed(Option.some(1)))
// @ts-expect-error a class with a method
Dlock.fanout("k", Effect.succeed(new WithMethod(1)))
// @ts-expect-error unknown
Dlock.fanout("k", Effect.succeed<unknown>(1))
// @ts-expect-error another typed array
Dlock.fanout("k", Effect.succeed(new Float32Array()))
// @ts-expect-error an ArrayBuffer inside
Dlock.fanout("k", Effect.succeed({ photo: new ArrayBuffer(1) }))
// @ts-expect-error an error as a success
Dlock.fanout("k", Effect.succeed(new Error("x")))
// @ts-expect-error a RegExp
Dlock.fanout("k", Effect.succeed(/a/))
// @ts-expect-error a URL
Dlock.fanout("k", Effect.succeed({ links: [new URL("http://a.example")] }))
declare const anything: { readonly any: any; readonly inside: { readonly list: Array<any> } }
// @ts-expect-error any
Dlock.fanout("k", Effect.succeed(anything.any))
// @ts-expect-error any inside
Dlock.fanout("k", Effect.succeed(anything.inside))
// @ts-expect-error any as a failure
Dlock.fanout("k", Effect.fail(anything.any))
// @ts-expect-error any, piped
Effect.succeed(anything.any).pipe(Dlock.fanout("k"))
// @ts-expect-error any, of push
Dlock.push("k", (_exit: Exit.Exit<any, Own>) => Effect.void)
// @ts-expect-error an error with a Date
Dlock.fanout("k", Effect.fail(new At({ at: new Date() })))
// @ts-expect-error an error without a tag
Dlock.fanout("k", Effect.fail(new Error("x")))

// A job can take locks, and wrap a promise.

type OfLocks = DlockError.LockAcquisitionError | DlockError.LockLostError
expectTypeOf(Effect.succeed(1).pipe(Dlock.withLock("k"), Dlock.fanout("k")))
  .toEqualTypeOf<Effect.Effect<number, OfLocks | Own, Dlock.Dlock>>()
Effect.succeed(1).pipe(Dlock.withMulti(["a", "b"]), Dlock.fanout("k"))
Effect.flatMap(Dlock.semaphore("k", { permits: 2 }), (api) => api.withPermits(1)(Effect.succeed(1)))
  .pipe(Dlock.fanout("k"))
Effect.tryPromise(() => Promise.resolve(1)).pipe(Dlock.fanout("k"))

// A function `keep` knows the type of its exit.

const secondsOf = (exit: Exit.Exit<Tree, Gone | Missing>) => Exit.isSuccess(exit) ? exit.value.children.length : 0
const byExit = tree.pipe(Dlock.fanout("k", {
  keep: (exit) => {
    expectTypeOf(exit).toEqualTypeOf<Exit.Exit<Tree, Gone | Missing>>()
    return Exit.isSuccess(exit) ? exit.value.name.length * 900 : "5 seconds"
  },
  stale: "1 hour",
  linger: "30 seconds"
}))
expectTypeOf(byExit).toEqualTypeOf<Effect.Effect<Tree, Gone | Missing | Own, Dlock.Dlock>>()
expectTypeOf(tree.pipe(Dlock.fanout("k", { keep: secondsOf }), Effect.as(1)))
  .toEqualTypeOf<Effect.Effect<number, Gone | Missing | Own, Dlock.Dlock>>()
tree.pipe(
  Effect.map(({ name }) => name),
  Dlock.fanout("k", { keep: (exit) => Exit.isSuccess(exit) ? exit.value.length : undefined }),
  Effect.timeout(1)
)
tree.pipe(Dlock.fanout("k", { keep: () => "1 second" }))
Dlock.fanout("k", tree, { keep: (exit) => Exit.isSuccess(exit) ? exit.value.name.length : "5 seconds" })
Effect.succeed(new Date()).pipe(Dlock.fanout("k", {
  schema: { success: Schema.Date, error: Schema.Never },
  keep: (exit) => Exit.isSuccess(exit) ? exit.value.getTime() : 0
}))
// @ts-expect-error a RegExp
Effect.succeed(/a/).pipe(Dlock.fanout("k", { keep: (exit) => Exit.isSuccess(exit) ? 1 : 0 }))
// @ts-expect-error no duration
tree.pipe(Dlock.fanout("k", { keep: (exit) => Exit.isSuccess(exit) }))

// `accept` gets the result of the job.

tree.pipe(Dlock.fanout("k", { keep: "1 hour", accept: ({ name }) => name !== "", maxRun: "1 minute" }))
tree.pipe(Dlock.fanout("k", { keep: (exit) => Exit.isSuccess(exit) ? 1 : 0, accept: ({ name }) => name !== "" }))
Dlock.fanout("k", tree, { keep: "1 hour", accept: ({ name }) => name !== "" })
// @ts-expect-error no boolean
Dlock.fanout("k", tree, { keep: "1 hour", accept: async () => true })

// The job has a scope of its own, and needs everything else of its caller.

class Database extends Context.Service<Database, string>()("Database") {}
declare const scoped: Effect.Effect<number, Gone, Scope.Scope | Database>
type Scoped = Effect.Effect<number, Gone | Own, Database | Dlock.Dlock>
expectTypeOf(Dlock.fanout("k", scoped)).toEqualTypeOf<Scoped>()
expectTypeOf(scoped.pipe(Dlock.fanout("k"))).toEqualTypeOf<Scoped>()
declare const service: Dlock.Service
expectTypeOf(service.fanout("k", scoped)).toEqualTypeOf<Effect.Effect<number, Gone | Own, Database>>()

// Piped: the same.

expectTypeOf(tree.pipe(Dlock.fanout("k"))).toEqualTypeOf<Effect.Effect<Tree, Gone | Missing | Own, Dlock.Dlock>>()
expectTypeOf(Effect.succeed("a" as const).pipe(Dlock.fanout("k", { keep: "1 minute" })))
  .toEqualTypeOf<Effect.Effect<"a", Own, Dlock.Dlock>>()
expectTypeOf(Effect.void.pipe(Dlock.fanout("k", { onBackendError: "run" }), Effect.timeoutOption("1 second")))
  .toEqualTypeOf<Effect.Effect<Option.Option<void>, Own, Dlock.Dlock>>()
// @ts-expect-error a RegExp
Effect.succeed(/a/).pipe(Dlock.fanout("k"))
// @ts-expect-error an error with a Date
Effect.fail(new At({ at: new Date() })).pipe(Dlock.fanout("k", { ttl: "1 minute" }))
// @ts-expect-error no option
Effect.succeed(1).pipe(Dlock.fanout("k", { retry: 1 }))
// @ts-expect-error no option
Dlock.fanout("k", Effect.succeed(1), { retry: 1 })

// With a schema all of it is.

expectTypeOf(
  Dlock.fanout("k", Effect.succeed(new Date()), { schema: { success: Schema.Date, error: Schema.Never } })
).toEqualTypeOf<Effect.Effect<Date, Own, Dlock.Dlock>>()

declare const dated: Effect.Effect<Date, At>
expectTypeOf(Dlock.fanout("k", dated, { schema: { success: Schema.Date, error: At }, ttl: "1 minute" }))
  .toEqualTypeOf<Effect.Effect<Date, At | Own, Dlock.Dlock>>()
// @ts-expect-error a schema of something else
Dlock.fanout("k", dated, { schema: { success: Schema.Number, error: At } })
expectTypeOf(dated.pipe(Dlock.fanout("k", { schema: { success: Schema.Date, error: At } })))
  .toEqualTypeOf<Effect.Effect<Date, At | Own, Dlock.Dlock>>()
expectTypeOf(Effect.succeed(new Date()).pipe(Dlock.fanout("k", { schema: { success: Schema.Date, error: At } })))
  .toEqualTypeOf<Effect.Effect<Date, At | Own, Dlock.Dlock>>()
// @ts-expect-error a schema of something else
dated.pipe(Dlock.fanout("k", { schema: { success: Schema.Number, error: At } }))

// push

declare const onCompleted: (
  exit: Exit.Exit<number, Missing | DlockError.BackendError | DlockError.FanoutError>
) => Effect.Effect<void>
expectTypeOf(Dlock.push("k", onCompleted)).toEqualTypeOf<
  Effect.Effect<
    Fanout.Completion<number, Missing>,
    DlockError.LockAcquisitionError | DlockError.BackendError | DlockError.InvalidKeyError,
    Scope.Scope | Dlock.Dlock
  >
>()
declare const onDate: (exit: Exit.Exit<Date, DlockError.BackendError | DlockError.FanoutError>) => Effect.Effect<void>
// @ts-expect-error a RegExp
Dlock.push("k", (_: Exit.Exit<RegExp, DlockError.BackendError | DlockError.FanoutError>) => Effect.void)
Dlock.push("k", onDate, { schema: { success: Schema.Date, error: Schema.Never } })
