/** What the failure of a shared job puts into Redis, and what its callers can still read. */
import { assert, describe, it } from "@effect/vitest"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Dlock } from "../../../src/index.js"
import * as Payload from "../../../src/internal/flight/payload.js"
import { flattenException } from "../../../src/internal/flight/storedErrors.js"

const secret = "s3cret"

class Socket {
  readonly sent = `Authorization: ${secret}`
  destroy() {}
}

class Account {
  readonly status = 502
  readonly password = secret
  toJSON() {
    return { status: 502 }
  }
}

class ApiError extends Error {
  readonly apiKey = secret
  toJSON() {
    return { status: 502 }
  }
}

class Model {
  readonly dataValues = { passwordHash: secret }
  toJSON() {
    return this.dataValues
  }
  toString() {
    return "[object Model]"
  }
}

class Connection {
  readonly password = secret
  toString() {
    return "Connection(db)"
  }
}

const redactable = {
  token: secret,
  [Symbol.for("~effect/Redactable")]: () => ({ status: 502 }),
  [Symbol.for("effect/Inspectable/Redactable")]: () => ({ status: 502 })
}

const config = { headers: { authorization: secret }, validateStatus: () => true }
const response = { status: 502, data: { errors: [{ field: "email" }] }, config, request: new Socket() }
const exception = Object.assign(new Error("bad gateway"), { status: 502, headers: config.headers, response })
const request = HttpClientRequest.bearerToken(HttpClientRequest.get("http://127.0.0.1/502"), secret)

class Upstream extends Data.TaggedError("Upstream")<{ readonly cause: unknown }> {}
class Declared extends Schema.TaggedError<Declared>()("Declared", { cause: Schema.Defect() }) {}

const stored = (exit: Exit.Exit<unknown, unknown>, schemas?: Payload.Schemas) =>
  Payload.limited(Effect.runSync(Payload.write(exit, schemas)), 100_000)

const thrown = (value: unknown) => stored(Exit.fail(flattenException(value)))

describe.each(Object.entries({
  "the cause of a failure": (cause: unknown) => stored(Exit.fail(new Upstream({ cause }))),
  "a cause that a schema declares as a defect": (cause: unknown) =>
    stored(Exit.fail(new Declared({ cause })), { error: Declared }),
  "a defect": (defect: unknown) => stored(Exit.die(defect))
}))("%s", (_, payloadOf) => {
  it.for(Object.entries({
    "a response": response,
    "a list of responses": [response],
    "an object with an error": { error: exception },
    "an object with an error whose `toJSON` hides a field": { error: new ApiError(secret) },
    "an object with an error that has a cause": { status: 502, error: new Error("", { cause: { token: secret } }) },
    "an object with a value that redacts itself": { status: 502, redactable },
    "a model whose `toJSON` hides a field": new Account(),
    "a request of Effect": request,
    "an error whose cause is a response": new Error("502", { cause: response }),
    "an error whose cause is a model": new Error("502", { cause: new Account() })
  }))("G42: keeps the status of %s, but no credentials", ([, value]) => {
    assert.match(payloadOf(value), /^\["(failure|defect)".*502/)
    assert.notInclude(payloadOf(value), secret)
  })

  it("keeps nested data, and the text of a URL", () => {
    const value = { response, url: new URL("http://127.0.0.1/cart"), self: {} }
    value.self = value
    assert.match(payloadOf(value), /email.*cart.*Circular/s)
  })

  it("shows no field that Effect would hide", () => {
    for (const value of [new Connection(), new Model(), redactable]) {
      const encoded = JSON.stringify(Schema.encodeSync(Schema.Defect())(value))
      if (!encoded.includes(secret)) assert.notInclude(payloadOf(value), secret)
    }
  })

  it("is stored even if it has a bigint", () => assert.match(payloadOf({ status: 502, id: 7n }), /502/))
})

it("G42: In the cause of a promise job's exception, `toJSON` hides fields but adds none", () => {
  for (const cause of [response, new Account(), new Model()]) {
    assert.notInclude(thrown(new Error("", { cause })), secret)
  }
  assert.include(thrown(new Error("", { cause: new Account() })), "502")
})

it("A cause that its schema describes stays whole", () => {
  const Details = Schema.Struct({ id: Schema.optionalKey(Schema.Option(Schema.Number)) })
  class Late extends Schema.TaggedError<Late>()("Late", { cause: Details }) {}
  const cause = { id: Option.some(7) }
  const payload = stored(Exit.fail(new Late({ cause })), { error: Late })
  assert.deepNestedInclude(Effect.runSync(Effect.flip(Payload.read("id", payload, { error: Late }))), { cause })
})

class Status extends Data.TaggedError("Status")<{ readonly status: number; readonly cause?: unknown }> {
  get isRetryable() {
    return this.status >= 500
  }
  get kind() {
    return this.isRetryable ? "server" : "client"
  }
  get details() {
    return JSON.stringify(this.cause)
  }
  get broken(): string {
    return assert.fail()
  }
}

it.effect("G42: The primitive getters of a tagged error arrive, also through an outer job", () =>
  Effect.gen(function*() {
    const inner = Dlock.fanout("inner", Effect.fail(new Status({ status: 503 })))
    for (const call of [inner, Dlock.fanout("outer", inner)]) {
      const error = yield* Effect.flip(call)
      assert.include(error, { isRetryable: true, kind: "server" })
      assert.notProperty(error, "broken")
    }
  }).pipe(Effect.provide(Dlock.layerMemory)))

it("G42: With either API, a getter is not stored if it quotes what was left out", () => {
  const error = new Status({ status: 503, cause: exception })
  assert.include(error.details, secret)
  for (const payload of [stored(Exit.fail(error)), thrown(error)]) {
    assert.include(payload, `"isRetryable":true,"kind":"server"`)
    assert.notInclude(payload, secret)
  }
})

it("G42: The text of a tagged error's getter is stored only if it is a short label", () => {
  class Rejected extends Data.TaggedError("Rejected")<{ readonly body: string }> {
    get curl() {
      return `curl -H 'Authorization: Bearer ${secret}'`
    }
    get token() {
      return secret
    }
    get text() {
      return this.body
    }
    get status() {
      return 429
    }
  }
  const payload = stored(Exit.fail(new Rejected({ body: "x".repeat(60_000) })))
  assert.match(payload, /^\["failure".*"status":429/)
  assert.notInclude(payload, secret)
})
