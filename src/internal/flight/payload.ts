/**
 * Encodes the result of a job. The leader and the followers decode the same bytes.
 *
 * A payload is a JSON array of a kind and a value, without the value if that is undefined. The span of the job can
 * follow the array.
 *
 * A defect is sent as its name and message, without its stack. An interruption is not sent. If a cause has several
 * parts, the first failure counts, or else the first defect.
 */
import * as Edition from "#edition"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { FanoutError, LockAcquisitionError, MultiLockError } from "../../DlockError.js"
import { lazy, parseJson } from "../helpers.js"
import { messageOf, stacklessError } from "../port/errors.js"

/** How to encode and decode values. Without schemas, values must be JSON. */
export interface Schemas {
  readonly success: Edition.AnyCodec
  readonly error: Edition.AnyCodec
  /** How long a value is cached. Defaults to the option `keep`. */
  readonly keepMillis?: (value: unknown) => number
}

type Reason = FanoutError["reason"]

const readEnvelope = lazy(() =>
  Schema.decodeUnknownResult(Schema.fromJsonString(Schema.Union([
    Schema.Tuple([Schema.Literals(["success", "failure"]), Edition.optionalElement(Schema.Unknown)]),
    Schema.Tuple([Schema.Literal("defect"), Schema.Defect()]),
    Schema.Tuple([Schema.Literal("fanout"), FanoutError.fields.reason, Schema.String])
  ])))
)

/** Decodes the two usual payloads without a schema. Returns undefined for any other. */
const readPlain = (payload: string): Exit.Exit<unknown, unknown> | undefined => {
  const envelope = Option.getOrUndefined(parseJson(payload))
  if (!Array.isArray(envelope) || envelope.length === 0 || envelope.length > 2) return undefined
  const [kind, value]: ReadonlyArray<unknown> = envelope
  return kind === "success" ? Exit.succeed(value) : kind === "failure" ? Exit.fail(value) : undefined
}

/** A payload that fails all callers. */
export const fanoutError = (reason: Reason, words: string): string => JSON.stringify(["fanout", reason, words])

/** The payload of an interrupted job. */
export const interrupted: string = fanoutError("Interrupted", "the job was interrupted")

const encodeUnavailable = lazy(() => Schema.encodeSync(Schema.Union([LockAcquisitionError, MultiLockError])))

/** The times of these errors are not JSON, so they arrive in milliseconds. Callers must learn why a job got no lock. */
const fieldsOf = (error: Error): object =>
  error instanceof LockAcquisitionError || error instanceof MultiLockError ? encodeUnavailable()(error) : error

/** The fields, name and message of an error without a schema. Its stack stays in this process. */
const plain = (error: unknown): unknown => {
  if (!(error instanceof Error)) return error
  // Libraries use symbols to recognize their own errors, so symbols are left out.
  const fields = Object.entries(fieldsOf(error)).filter(([name]) => name !== "cause" && name !== "stack")
  return { ...Object.fromEntries(fields), name: error.name, message: error.message }
}

const toPayload = (kind: "success" | "failure" | "defect", value: unknown, schemas: Schemas | undefined): string => {
  const flaw = whyNot(value)
  if (flaw !== undefined) {
    return fanoutError("Encode", `${flaw}. ${schemas ? "The schema must encode it" : "Pass the option `schema`"}.`)
  }
  return value === undefined ? JSON.stringify([kind]) : `["${kind}",${JSON.stringify(value)}]`
}

/** Whether the job succeeded, and its value could be encoded. Only such an outcome is cached. */
export const isSuccess = (payload: string): boolean => payload.startsWith(`["success"`)

const isLonger = (payload: string, bytes: number): boolean =>
  // UTF-8 needs at most 3 bytes for a UTF-16 unit.
  payload.length * 3 > bytes && (payload.length > bytes || new TextEncoder().encode(payload).length > bytes)

const encoded = (
  kind: "success" | "failure",
  value: unknown,
  schemas: Schemas | undefined
): Effect.Effect<string, unknown> => {
  if (schemas === undefined) return Effect.succeed(toPayload(kind, value, schemas))
  const encode = Schema.encodeUnknownEffect(Edition.jsonCodec(kind === "success" ? schemas.success : schemas.error))
  return Effect.map(encode(value), (value) => toPayload(kind, value, schemas))
}

const written = (
  exit: Exit.Exit<unknown, unknown>,
  schemas: Schemas | undefined
): Effect.Effect<string, unknown> => {
  if (Exit.isSuccess(exit)) return encoded("success", exit.value, schemas)
  const failure = Cause.findErrorOption(exit.cause)
  if (Option.isSome(failure)) return encoded("failure", schemas ? failure.value : plain(failure.value), schemas)
  const defects = Edition.errorsIn(exit.cause)
  return Effect.sync(() =>
    defects.length === 0 ? interrupted : toPayload("defect", Schema.encodeSync(Schema.Defect())(defects[0]), schemas)
  )
}

/** Encodes the result of a job. If that fails, the payload says why. */
export const write = (
  exit: Exit.Exit<unknown, unknown>,
  schemas: Schemas | undefined,
  maxPayloadBytes: number
): Effect.Effect<string> =>
  Effect.matchCause(Effect.suspend(() => written(exit, schemas)), {
    onFailure: (cause) => fanoutError("Encode", messageOf(Cause.squash(cause))),
    onSuccess: (payload) =>
      isLonger(payload, maxPayloadBytes)
        ? fanoutError("TooLarge", `it is longer than ${maxPayloadBytes} bytes`)
        : payload
  })

/** The length of the JSON array, without the span behind it. */
export const lengthOf = (payload: string): number => payload.lastIndexOf("]") + 1

/** Decodes a payload. Returns an `Exit` at once if no schema is needed. */
export const read = (
  id: string,
  signed: string,
  schemas: Schemas | undefined
): Effect.Effect<unknown, unknown> => {
  const payload = signed.slice(0, lengthOf(signed))
  const failed = (reason: Reason, why: unknown) =>
    Effect.fail(new FanoutError({ id, reason, cause: stacklessError(messageOf(why)) }))
  const plain = schemas === undefined ? readPlain(payload) : undefined
  if (plain !== undefined) return plain
  const envelope = readEnvelope()(payload)
  if (Result.isFailure(envelope)) return failed("Decode", "it is no outcome")
  const [kind, value, fanoutWords] = envelope.success
  const decode = (schema: Edition.AnyCodec | undefined): Effect.Effect<unknown, FanoutError> =>
    schema === undefined ? Effect.succeed(value) : Schema.decodeUnknownEffect(Edition.jsonCodec(schema))(value).pipe(
      Effect.catchCause((cause) => failed("Decode", Cause.squash(cause)))
    )
  switch (kind) {
    case "success":
      return decode(schemas?.success)
    case "failure":
      return Effect.flatMap(decode(schemas?.error), (error): Effect.Effect<never, unknown> => Effect.fail(error))
    case "defect":
      return Effect.die(value)
    case "fanout":
      return failed(value, fanoutWords)
  }
}

/**
 * Finds values that JSON would change silently. `JSON.stringify` turns a `Map` into `{}` and a `Date` into text, and it
 * leaves out getters.
 *
 * Allowed are null, booleans, strings, finite numbers, and arrays and objects of these. A class can add nothing but
 * fields, so Effect's `Data` is allowed. JSON still makes three changes: -0 becomes 0, undefined fields disappear, and
 * objects lose their class.
 */

/** A value that is not JSON, with the keys that lead to it. The innermost key comes first. */
interface Flaw {
  readonly words: string
  readonly path: Array<string | number>
}

const flaw = (words: string): Flaw => ({ words, path: [] })

/** Explains why a value is not JSON, such as `$.user.photo is an instance of Uint8Array, which is not JSON`. */
export const whyNot = (value: unknown): string | undefined => {
  const found = flawOf(value, [])
  return found && `$${found.path.reverse().map(step).join("")} ${found.words}`
}

const step = (key: string | number): string =>
  typeof key === "number" ? `[${key}]` : /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`

const flawOf = (value: unknown, parents: Array<object>): Flaw | undefined => {
  switch (typeof value) {
    case "string":
    case "boolean":
    case "undefined":
      return undefined
    case "number":
      return Number.isFinite(value) ? undefined : flaw(`is ${value}, which is not JSON`)
    case "object":
      return value === null ? undefined : flawOfObject(value, parents)
    default:
      return flaw(`is a ${typeof value}, which is not JSON`)
  }
}

const flawOfObject = (value: object, parents: Array<object>): Flaw | undefined => {
  if (parents.includes(value)) return flaw("is an object that contains it, which is not JSON")
  if (!isBare(Object.getPrototypeOf(value), Array.isArray(value))) return flaw(`is ${kindOf(value)}, which is not JSON`)
  parents.push(value)
  const found = Array.isArray(value) ? flawOfArray(value, parents) : flawOfFields(value, parents)
  parents.pop()
  return found
}

const flawOfArray = (values: ReadonlyArray<unknown>, parents: Array<object>): Flaw | undefined => {
  for (let i = 0; i < values.length; i++) {
    const found = values[i] === undefined
      ? flaw("is undefined in an array, which is not JSON")
      : flawOf(values[i], parents)
    if (found !== undefined) return inside(i, found)
  }
  // Database drivers add properties to their rows that are not enumerable. These are no data.
  return Object.keys(values).length === values.length
    ? undefined
    : flaw("has properties beside its elements, which JSON leaves out")
}

const flawOfFields = (fields: object, parents: Array<object>): Flaw | undefined => {
  const keys = Object.keys(fields)
  if (Reflect.ownKeys(fields).length !== keys.length) {
    return flaw("has properties that are symbols or not enumerable, which JSON leaves out")
  }
  for (const key of keys) {
    const found = flawOf(Reflect.get(fields, key), parents)
    if (found !== undefined) return inside(key, found)
  }
  return undefined
}

const inside = (key: string | number, found: Flaw): Flaw => {
  found.path.push(key)
  return found
}

/** Whether the prototype adds no getter, method or `toJSON`. Libraries use symbols among themselves. */
const isBare = (prototype: object | null, isArray: boolean): boolean =>
  prototype === null || prototype === Object.prototype || (isArray ? Array.isArray(prototype) : isRoot(prototype)) ||
  (Object.getOwnPropertyNames(prototype).every((name) => name === "constructor") &&
    isBare(Object.getPrototypeOf(prototype), isArray))

/** `Object.prototype` of another realm, such as that of a value from `fetch` in a test with its own realm. */
const isRoot = (prototype: object): boolean =>
  Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, "hasOwnProperty")

const kindOf = (value: object): string => {
  const name: unknown = value.constructor?.name
  return typeof name === "string" && name !== "" && name !== "Object"
    ? `an instance of ${name}`
    : "an object with properties that are not its own"
}
