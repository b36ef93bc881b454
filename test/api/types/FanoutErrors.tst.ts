/** The types of `schema: { error }` and `localErrors`. Nothing here runs: `npm run check` compiles it. */
import type * as Edition from "#edition"
import type { Fanout } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { expectTypeOf } from "vitest"

type Undelivered = Dlock.BackendError | Dlock.FanoutError
type Shared<A, E> = Effect.Effect<A, E | Undelivered | Dlock.InvalidKeyError, Dlock.Dlock>
type Maybe = Option.Option<number>

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}
class Down extends Data.TaggedError("Down")<{ readonly error: unknown }> {}

declare const job: <A, E>() => Effect.Effect<A, E>
declare const callback: <A, E>() => (exit: Exit.Exit<A, E | Undelivered>) => Effect.Effect<void>
declare const service: Dlock.Service

const local = { localErrors: true, keep: "1 minute" } as const
const success = Schema.Option(Schema.Number)

// Both forms of the call keep the types of the job.

expectTypeOf(Dlock.fanout("k", job<Date, Down | Error>(), local)).toEqualTypeOf<Shared<Date, Down | Error>>()
expectTypeOf(job<Date, Down | Error>().pipe(Dlock.fanout("k", local))).toEqualTypeOf<Shared<Date, Down | Error>>()

expectTypeOf(Dlock.fanout("k", job<Date, unknown>(), local)).toEqualTypeOf<Shared<Date, unknown>>()
expectTypeOf(job<Date, unknown>().pipe(Dlock.fanout("k", local))).toEqualTypeOf<Shared<Date, unknown>>()

expectTypeOf(Dlock.fanout("k", job<Date, NotFound>(), { schema: { error: NotFound } }))
  .toEqualTypeOf<Shared<Date, NotFound>>()
expectTypeOf(job<Date, NotFound>().pipe(Dlock.fanout("k", { schema: { error: NotFound } })))
  .toEqualTypeOf<Shared<Date, NotFound>>()

expectTypeOf(Dlock.fanout("k", job<number, Dlock.LockLostError>(), { schema: { error: Dlock.DlockError } }))
  .toEqualTypeOf<Shared<number, Dlock.LockLostError>>()
expectTypeOf(job<number, Dlock.LockLostError>().pipe(Dlock.fanout("k", { schema: { error: Dlock.DlockError } })))
  .toEqualTypeOf<Shared<number, Dlock.LockLostError>>()

expectTypeOf(Dlock.fanout("k", job<Date, Down | NotFound>(), {
  localErrors: true,
  schema: { error: NotFound },
  accept: (at) => at.getTime() > 0,
  keep: (exit) => Exit.isSuccess(exit) ? exit.value.getTime() : 0
})).toEqualTypeOf<Shared<Date, Down | NotFound>>()
expectTypeOf(
  job<Date, Down | NotFound>().pipe(Dlock.fanout("k", {
    localErrors: true,
    schema: { error: NotFound },
    accept: (at) => at.getTime() > 0,
    keep: (exit) => Exit.isSuccess(exit) ? exit.value.getTime() : 0
  }))
).toEqualTypeOf<Shared<Date, Down | NotFound>>()

expectTypeOf(Dlock.fanout("k", job<Maybe, Down>(), { ...local, schema: { success } }))
  .toEqualTypeOf<Shared<Maybe, Down>>()
expectTypeOf(job<Maybe, Down>().pipe(Dlock.fanout("k", { ...local, schema: { success } })))
  .toEqualTypeOf<Shared<Maybe, Down>>()

expectTypeOf(
  Dlock.fanout("k", job<Maybe, Down | NotFound>(), { localErrors: true, schema: { success, error: NotFound } })
).toEqualTypeOf<Shared<Maybe, Down | NotFound>>()
expectTypeOf(
  job<Maybe, Down | NotFound>().pipe(Dlock.fanout("k", { localErrors: true, schema: { success, error: NotFound } }))
).toEqualTypeOf<Shared<Maybe, Down | NotFound>>()

expectTypeOf(Dlock.fanout("k", job<Maybe, Down | NotFound>(), { ...local, schema: { success, error: NotFound } }))
  .toEqualTypeOf<Shared<Maybe, Down | NotFound>>()
expectTypeOf(job<Maybe, Down | NotFound>().pipe(Dlock.fanout("k", { ...local, schema: { success, error: NotFound } })))
  .toEqualTypeOf<Shared<Maybe, Down | NotFound>>()

// Outside `pipe`, in wrappers, and on the service.

expectTypeOf(Dlock.fanout("k", local)(job<Date, Down>())).toEqualTypeOf<Shared<Date, Down>>()
expectTypeOf(Dlock.fanout("k", { schema: { error: NotFound } })(job<Date, NotFound>()))
  .toEqualTypeOf<Shared<Date, NotFound>>()

export const withSchema = <A, I, E, R>(success: Edition.Codec<A, I>, job: Effect.Effect<A, E, R>) =>
  Dlock.fanout("k", job, { localErrors: true, schema: { success } })
export const withAnyError = <E>(job: Effect.Effect<number, E>) => Dlock.fanout("k", job, local)
Effect.fn("f")(function*(_id: string) {
  return yield* job<Date, Down>()
}, (job, id) => Dlock.fanout(id, job, local))
service.fanout("k", job<Date, Down>(), local)

// Generic wrappers.

type Checked<A, E> = [A] extends [Fanout.Json<A>] ? [E] extends [Fanout.JsonError<E>] ? unknown : Fanout.NotJson<E>
  : Fanout.NotJson<A>

export const checked = <A, E, R>(job: Effect.Effect<A, E, R> & Checked<A, E>) => Dlock.fanout<A, E, R>("k", job)
export const derived = <A, E, R>(job: Parameters<typeof Dlock.fanout<A, E, R>>[1]) => Dlock.fanout<A, E, R>("k", job)
export const derivedWithSchema = <A, I, E, J, R>(...all: Parameters<typeof Dlock.fanout<A, I, E, J, R>>) =>
  Dlock.fanout<A, I, E, J, R>(all[0], all[1], all[2])
export const cached = Dlock.fanout("k", { keep: "1 minute" })
expectTypeOf(job<number, NotFound>().pipe(Dlock.fanout("k", { keep: (exit) => Exit.isSuccess(exit) ? exit.value : 0 })))
  .toEqualTypeOf<Shared<number, NotFound>>()

// Wrong calls.

// @ts-expect-error: the result needs a schema
Dlock.fanout("k", job<RegExp, Down>(), local)
// @ts-expect-error: the result needs a schema
job<RegExp, Down>().pipe(Dlock.fanout("k", local))
// @ts-expect-error: the result needs a schema
Dlock.fanout("k", job<RegExp, NotFound>(), { schema: { error: NotFound } })
// @ts-expect-error: the result needs a schema
job<RegExp, NotFound>().pipe(Dlock.fanout("k", { schema: { error: NotFound } }))
// @ts-expect-error: the schema does not cover Down
Dlock.fanout("k", job<Date, Down | NotFound>(), { schema: { error: NotFound } })
// @ts-expect-error: the schema does not cover Down
job<Date, Down | NotFound>().pipe(Dlock.fanout("k", { schema: { error: NotFound } }))
// @ts-expect-error: Down is not JSON
Dlock.fanout("k", job<Date, Down>(), { localErrors: false })
// @ts-expect-error: Down is not JSON
job<Date, Down>().pipe(Dlock.fanout("k", { localErrors: false }))
// @ts-expect-error: an unknown option
Dlock.fanout("k", job<Date, Down>(), { localErrors: true, kep: 5 })
// @ts-expect-error: an unknown option
job<Date, Down>().pipe(Dlock.fanout("k", { localErrors: true, kep: 5 }))
// @ts-expect-error: the schema of another result
Dlock.fanout("k", job<Date, Down>(), { localErrors: true, schema: { success: Schema.String } })
// @ts-expect-error: the schema of another result
job<Date, Down>().pipe(Dlock.fanout("k", { localErrors: true, schema: { success: Schema.String } }))
// @ts-expect-error: `success` alone needs `localErrors`
Dlock.fanout("k", job<string, NotFound>(), { schema: { success: Schema.String } })
// @ts-expect-error: `success` alone needs `localErrors`
job<string, NotFound>().pipe(Dlock.fanout("k", { schema: { success: Schema.String } }))

// `push`.

Effect.map(Dlock.push("k", callback<Date, NotFound>(), { schema: { error: NotFound } }), (completion) => {
  expectTypeOf(completion).toEqualTypeOf<Fanout.Completion<Date, NotFound>>()
})
// @ts-expect-error: the result needs a schema
Dlock.push("k", callback<RegExp, NotFound>(), { schema: { error: NotFound } })
// @ts-expect-error: there is no job to run again
Dlock.push("k", callback<Date, NotFound>(), { localErrors: true })
