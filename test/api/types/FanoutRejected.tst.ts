/** Calls that must not compile. Each directive ends with a text that `messages.isolated.test.ts` finds in the message. */
import { Dlock } from "effect-dlock"
import type { Fanout } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}
class Busy extends Schema.TaggedError<Busy>()("Busy", { since: Schema.Date, retry: Schema.Option(Schema.Number) }) {}
class User extends Schema.Class<User>("User")({ name: Schema.String }) {
  greet() {
    return this.name
  }
}

declare const service: Dlock.Service
declare const job: Effect.Effect<string, NotFound | Busy>
declare const busy: Effect.Effect<string, Busy>
declare const user: Effect.Effect<User>
declare const row: Effect.Effect<{ id: number; email: string }, NotFound>
declare const source: Stream.Stream<string, NotFound | Busy>
declare const plain: Stream.Stream<string, NotFound>
declare const users: Stream.Stream<User>
declare const rows: Stream.Stream<{ id: number; email: string }, NotFound>
declare const flag: boolean

const both = { success: Schema.String, error: NotFound }

// The service, with a schema that lacks an error.

// @ts-expect-error: Type 'Busy' is not assignable
service.fanout("k", job, { schema: { error: NotFound } })
// @ts-expect-error: Type 'Busy' is not assignable
service.fanout("k", job, { schema: both, keep: "1 hour" })
// @ts-expect-error: Type 'Busy' is not assignable
service.fanoutStream("k", source, { schema: { error: NotFound }, localErrors: false })
const constant = { schema: { error: NotFound }, keep: "1 hour" } as const
// @ts-expect-error: Type 'Busy' is not assignable
service.fanoutStream("k", source, constant)
// @ts-expect-error: Type 'Busy' is not assignable
service.fanout("k", busy, { schema: { error: Schema.Never } })
// @ts-expect-error: Type 'NotFound' is not assignable
service.fanoutStream("k", plain, { schema: { error: Schema.Never } })

// The module, with a schema that lacks a type.

// @ts-expect-error: NotInSchema<Busy>
Dlock.fanout("k", job, { schema: { error: NotFound } })
// @ts-expect-error: NotInSchema<Busy>
Dlock.fanout("k", job, { schema: both })
// @ts-expect-error: NotInSchema<Busy>
job.pipe(Dlock.fanout("k", { schema: { error: NotFound } }))
// @ts-expect-error: Type 'Busy' is not assignable
job.pipe(Dlock.fanout("k", { schema: both }))
// @ts-expect-error: NotInSchema<Busy>
Dlock.fanoutStream("k", source, { schema: { error: NotFound } })
// @ts-expect-error: NotInSchema<Busy>
Dlock.fanoutStream("k", source, { schema: both })
// @ts-expect-error: NotInSchema<Busy>
source.pipe(Dlock.fanoutStream("k", { schema: { error: NotFound } }))
// @ts-expect-error: Type 'Busy' is not assignable
source.pipe(Dlock.fanoutStream("k", { schema: both }))
// @ts-expect-error: NotInSchema<string>
Dlock.fanoutStream("k", plain, { schema: { success: Schema.Number, error: NotFound } })

// `success` alone.

// @ts-expect-error: Schema.Never
Dlock.fanout("k", user, { schema: { success: User } })
// @ts-expect-error: Schema.Never
user.pipe(Dlock.fanout("k", { schema: { success: User } }))
// @ts-expect-error: Schema.Never
Dlock.fanoutStream("k", users, { schema: { success: User } })
// @ts-expect-error: Schema.Never
users.pipe(Dlock.fanoutStream("k", { schema: { success: User } }))

// No schema. Only a job gets the advice to use `localErrors`.

// @ts-expect-error: "use schema: { error } or localErrors: true"
Dlock.fanout("k", job)
// @ts-expect-error: "use schema: { error }"
Dlock.fanoutStream("k", source)
// @ts-expect-error: "use schema: { error }"
Dlock.fanoutStream("k", source, { keep: "1 hour" })
// @ts-expect-error: "use schema: { error }"
source.pipe(Dlock.fanoutStream("k"))

// A schema that may be absent.

// @ts-expect-error: is not JSON
Dlock.fanout("k", busy, { schema: flag ? { error: Busy } : undefined })
// @ts-expect-error: is not JSON
Dlock.fanout("k", busy, flag ? { schema: { error: Busy } } : {})
// @ts-expect-error: is not JSON
export const optionalSchema = (options: { schema?: { error: typeof Busy } }) => Dlock.fanout("k", busy, options)
// @ts-expect-error: is not JSON
export const optionalOptions = (options?: { schema: { error: typeof Busy } }) => Dlock.fanout("k", busy, options)
// @ts-expect-error: is not JSON
export const anyOptions = (options: Fanout.AnyOptions) => Dlock.fanout("k", busy, options)

// A field that the schema drops.

const schema = { success: Schema.Struct({ id: Schema.Number }), error: NotFound }
// @ts-expect-error: email
Effect.map(Dlock.fanout("k", row, { schema }), ({ email }) => email)
// @ts-expect-error: email
row.pipe(Dlock.fanout("k", { schema }), Effect.map(({ email }) => email))
// @ts-expect-error: email
Stream.map(Dlock.fanoutStream("k", rows, { schema }), ({ email }) => email)

// An unknown option.

// @ts-expect-error: 'kep'
Dlock.fanoutStream("k", plain, { kep: "1 hour" })
// @ts-expect-error: 'kep'
plain.pipe(Dlock.fanoutStream("k", { kep: "1 hour" }))
