/** Programs that the check of a schema must let through, and pipes of streams. `npm run check` compiles this file. */
import type * as Edition from "#edition"
import type { Fanout } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import { expectTypeOf } from "vitest"

type Own = Dlock.BackendError | Dlock.FanoutError | Dlock.InvalidKeyError
type Shared<A, E> = Stream.Stream<A, E | Own, Dlock.Dlock>

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}
class Busy extends Schema.TaggedError<Busy>()("Busy", { since: Schema.Date }) {}
class User extends Schema.Class<User>("User")({ name: Schema.String }) {
  greet() {
    return this.name
  }
}
const Both = Schema.Union([NotFound, Busy])

declare const service: Dlock.Service
declare const job: Effect.Effect<string, NotFound | Busy>
declare const text: Effect.Effect<string, NotFound>
declare const user: Effect.Effect<User>
declare const source: Stream.Stream<string, NotFound | Busy>
declare const plain: Stream.Stream<string, NotFound>
declare const users: Stream.Stream<User>
declare const flag: boolean

// The service keeps the types of the job, also under a wider schema.

expectTypeOf(service.fanout("k", job)).toEqualTypeOf<Effect.Effect<string, NotFound | Busy | Own>>()
expectTypeOf(service.fanout("k", job, { schema: { error: Both } }))
  .toEqualTypeOf<Effect.Effect<string, NotFound | Busy | Own>>()
expectTypeOf(service.fanout("k", user, { schema: { success: User, error: Both } }))
  .toEqualTypeOf<Effect.Effect<User, Own>>()
expectTypeOf(service.fanoutStream("k", plain, { schema: { error: Both } }))
  .toEqualTypeOf<Stream.Stream<string, NotFound | Own>>()

expectTypeOf(service.fanout("k", user, { schema: { success: User, error: Schema.Never } }))
  .toEqualTypeOf<Effect.Effect<User, Own>>()
expectTypeOf(service.fanoutStream("k", users, { schema: { success: User, error: Schema.Never } }))
  .toEqualTypeOf<Stream.Stream<User, Own>>()
service.fanout("k", Effect.fail(new NotFound()), { schema: { success: Schema.Never, error: NotFound } })

service.fanout("k", job, { schema: { error: NotFound }, localErrors: true })
service.fanout("k", job, { schema: { error: NotFound }, localErrors: flag })
service.fanout("k", job, { keep: (exit) => Exit.isSuccess(exit) ? exit.value.length : 0, accept: (one) => one !== "" })
service.fanout<string, NotFound | Busy, never>("k", job, { schema: { error: Both } })
service.fanout<string, NotFound | Busy, never>("k", job, { localErrors: true })

// Generic wrappers and mocks of the service.

interface Named extends Fanout.AnyOptions {
  readonly name: string
}

export const ofService = {
  bare: <A, E, R>(job: Effect.Effect<A, E, R>) => service.fanout("k", job, { keep: "1 hour" }),
  plain: <A, E>(job: Effect.Effect<A, E>, options: Fanout.Options) => service.fanout("k", job, options),
  any: <A, E>(job: Effect.Effect<A, E>, options: Fanout.AnyOptions) => service.fanout("k", job, options),
  generic: <A, E, O extends Fanout.AnyOptions>(job: Effect.Effect<A, E>, options: O) =>
    service.fanout("k", job, options),
  extended: ({ name, ...options }: Named) => service.fanout(name, text, options),
  withKeep: <A, E>(job: Effect.Effect<A, E>, options?: Fanout.WithKeep<Fanout.AnyOptions, A, E>) =>
    service.fanout("k", job, options),
  schemas: <A, IA, E, IE>(job: Effect.Effect<A, E>, options: Fanout.SchemaOptions<A, IA, E, IE>) =>
    service.fanout("k", job, options),
  anySchema: <A, E>(job: Effect.Effect<A, E>, schema: Fanout.AnyOptions["schema"]) =>
    service.fanout("k", job, { schema }),
  success: <A, I, E>(job: Effect.Effect<A, E>, success: Edition.Codec<A, I>) =>
    service.fanout("k", job, { schema: { success } }),
  error: <A, E, I>(source: Stream.Stream<A, E>, error: Edition.Codec<E, I>) =>
    service.fanoutStream("k", source, { schema: { error } }),
  optionalError: <A, E, I>(job: Effect.Effect<A, E>, error?: Edition.Codec<E, I>) =>
    service.fanout("k", job, error ? { schema: { error } } : { localErrors: true }),
  unknownError: <A, E>(job: Effect.Effect<A, E>) => service.fanout("k", job, { schema: { error: Schema.Unknown } }),
  bounded: <A, E extends NotFound>(job: Effect.Effect<A, E>) =>
    service.fanout("k", job, { schema: { error: NotFound } }),
  local: <A, E>(job: Effect.Effect<A, E>) => service.fanout("k", job, { schema: { error: Both }, localErrors: true }),
  notLocal: <A, E>(job: Effect.Effect<A, E>) => service.fanout("k", job, { localErrors: false }),
  parameters: (...given: Parameters<Dlock.Service["fanout"]>) => service.fanout(...given)
}

export const mocks: ReadonlyArray<Partial<Dlock.Service>> = [
  { fanout: (_, job) => Effect.scoped(job) },
  { fanout: () => Effect.die("unused") },
  { fanout: (id, job, options) => service.fanout(`test:${id}`, job, options) },
  { fanout: (id, job, options) => service.fanout(id, job, { ...options, keep: 0 }) },
  { fanout: (id, job, options) => service.fanout(id, job, { ...options, localErrors: true }) },
  { fanoutStream: (id, source, options) => service.fanoutStream(id, source, options) },
  {
    fanout: <A, E, R>(id: string, job: Effect.Effect<A, E, R>, options?: Fanout.WithKeep<Fanout.AnyOptions, A, E>) =>
      service.fanout(id, job, options)
  }
]

// Generic wrappers of the module's functions.

export const ofModule = {
  job: <A, IA, E, IE>(job: Effect.Effect<A, E>, success: Edition.Codec<A, IA>, error: Edition.Codec<E, IE>) =>
    Dlock.fanout("k", job, { schema: { success, error } }),
  stream: <A, IA, E, IE>(source: Stream.Stream<A, E>, success: Edition.Codec<A, IA>, error: Edition.Codec<E, IE>) =>
    Dlock.fanoutStream("k", source, { schema: { success, error } }),
  schemas: <A, IA, E, IE>(job: Effect.Effect<A, E>, options: Fanout.SchemaOptions<A, IA, E, IE>) =>
    Dlock.fanout("k", job, options),
  generic: <O extends Fanout.Options>(options: O) => Dlock.fanout("k", text, options),
  piped: <O extends Fanout.Options>(options: O) => text.pipe(Dlock.fanout("k", options)),
  optional: (options?: Fanout.Options) => plain.pipe(Dlock.fanoutStream("k", options)),
  parameters: (...given: Parameters<typeof Dlock.fanoutStream>) => Dlock.fanoutStream(...given)
}
Dlock.fanoutStream<string, NotFound, never>("k", plain)

// Pipes of streams.

expectTypeOf(plain.pipe(Dlock.fanoutStream("k"))).toEqualTypeOf<Shared<string, NotFound>>()
expectTypeOf(plain.pipe(Dlock.fanoutStream("k", { keep: "1 hour" }))).toEqualTypeOf<Shared<string, NotFound>>()
expectTypeOf(source.pipe(Dlock.fanoutStream("k", { schema: { error: Both } })))
  .toEqualTypeOf<Shared<string, NotFound | Busy>>()
expectTypeOf(source.pipe(Dlock.fanoutStream("k", { localErrors: true })))
  .toEqualTypeOf<Shared<string, NotFound | Busy>>()
expectTypeOf(users.pipe(Dlock.fanoutStream("k", { schema: { success: User, error: Schema.Never } })))
  .toEqualTypeOf<Shared<User, never>>()

plain.pipe(Dlock.fanoutStream("k", {
  keep: (exit) => {
    expectTypeOf(exit).toEqualTypeOf<Exit.Exit<ReadonlyArray<string>, NotFound>>()
    return 0
  }
}))
plain.pipe(Dlock.fanoutStream("k", {
  accept: (parts) => {
    expectTypeOf(parts).toEqualTypeOf<ReadonlyArray<string>>()
    return true
  }
}))
