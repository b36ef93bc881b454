/** Random walks on both stores side by side. Their answers and messages must be equal. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import * as FastCheck from "../../support/fastCheck.js"
import { redisUrl } from "../../support/needs.js"
import { memory, redis } from "../backends.js"
import type { Backend } from "../clients.js"
import { Client, localMillis } from "./clients.js"

const clients = 3

const tokens = Array.from({ length: 6 }, (_, n) => `token-${n}`)
const token = FastCheck.constantFrom(...tokens)
const replaces = FastCheck.option(token, { nil: undefined, freq: 3 })
const payload = FastCheck.constantFrom("", "x", "y".repeat(65_537), "\"\\/é\u007f日本")
const keep = FastCheck.constantFrom(0, 60_000, 60_000)
const stale = FastCheck.constantFrom(0, 120_000, 120_000)
/** How long before its `finish` a job has ended: its outcome is fresh, stale or too old, far from any limit. */
const age = FastCheck.constantFrom(undefined, 0, 90_000, 90_000, 240_000)
/** Whether a join that gets a cached outcome is followed by one that rejects it. */
const rejects = FastCheck.boolean()
const returnsRevalidation = FastCheck.boolean()
const failure = FastCheck.constantFrom(false, false, true)
/** For a repeated `forget`, when it was called, counted from now: before or after every run of the walk. */
const calledIn = FastCheck.constantFrom(undefined, -60_000, 60_000)
const ttl = FastCheck.constantFrom(30_000, 60_000, 90_000)
const client = FastCheck.nat(clients - 1)

const verb = <Verb extends string>(verb: Verb) => FastCheck.constant(verb)
const step = FastCheck.oneof(
  {
    weight: 18,
    arbitrary: FastCheck.record({ verb: verb("join"), client, token, replaces, keep, ttl, failure, rejects })
  },
  { weight: 12, arbitrary: FastCheck.record({ verb: verb("refresh"), client, token, ttl }) },
  {
    weight: 9,
    arbitrary: FastCheck.record({ verb: verb("finish"), client, token, payload, keep, stale, age, failure })
  },
  // A new token joins and finishes. Otherwise few walks would have a cached outcome.
  {
    weight: 5,
    arbitrary: FastCheck.record({
      ...{ verb: verb("run"), client, token: FastCheck.uuid() },
      ...{ payload, keep, stale, age, failure }
    })
  },
  { weight: 6, arbitrary: FastCheck.record({ verb: verb("leave"), client, token, returnsRevalidation }) },
  { weight: 6, arbitrary: FastCheck.record({ verb: verb("fetch"), client, token }) },
  { weight: 6, arbitrary: FastCheck.record({ verb: verb("confirm"), client, token }) },
  { weight: 9, arbitrary: FastCheck.record({ verb: verb("readCached"), client, token, stale, failure }) },
  { weight: 6, arbitrary: FastCheck.record({ verb: verb("relay"), client, token, payload }) },
  { weight: 5, arbitrary: FastCheck.record({ verb: verb("forget"), client, token, calledIn }) },
  { weight: 2, arbitrary: FastCheck.record({ verb: verb("cancel"), client, token: FastCheck.constantFrom("X", "Y") }) }
)
type Step = typeof step extends FastCheck.Arbitrary<infer A> ? A : never

const run = (client: Client, id: string, step: Step): Effect.Effect<unknown, unknown> => {
  const part = { id, token: step.token }
  /** Shows what a step has done to the cache, and to the claim of its refresh. */
  const read = () => run(client, id, { ...step, verb: "readCached", stale: 120_000, failure: true })
  switch (step.verb) {
    case "join": {
      const join = (rejects?: string) =>
        client.store.join({
          ...part,
          replaces: step.replaces,
          isWanted: () => true,
          rejects,
          ttlMillis: step.ttl,
          keepMillis: step.keep,
          acceptsFailure: step.failure,
          waitsForConnection: true
        })
      return Effect.gen(function*() {
        const answer = yield* join()
        return answer._tag === "Cached" && step.rejects ? [answer, yield* join(answer.run)] : answer
      })
    }
    case "refresh":
      return client.store.refresh([{ ...part, ttlMillis: step.ttl }], true)
    case "finish":
      return Effect.flatMap(localMillis, (now) =>
        client.store.finish({
          ...part,
          payload: step.payload,
          endedAt: step.age === undefined ? undefined : now - step.age,
          retentionMillis: 60_000,
          keepMillis: step.keep,
          staleMillis: step.stale,
          isFailure: step.failure,
          endsCache: !step.failure && step.stale > 0,
          waitsForConnection: true
        }))
    case "run":
      return Effect.all([client.join(step.token, { id }), run(client, id, { ...step, verb: "finish" }), read()])
    case "leave":
      return Effect.all([client.store.leave({ ...part, returnsRevalidation: step.returnsRevalidation }), read()])
    case "fetch":
      return client.store.fetch(part)
    case "confirm": {
      const fetchAll = Effect.forEach(tokens, (token) => client.store.fetch({ id, token }))
      return Effect.all([client.store.fetch(part), client.store.confirm([part]), fetchAll, read()])
    }
    case "readCached":
      return client.store.readCached({
        ttlMillis: 60_000,
        id,
        keepMillis: 60_000,
        staleMillis: step.stale,
        maxAgeMillis: 60_000 + step.stale,
        acceptsFailure: step.failure,
        waitsForConnection: true
      })
    case "relay":
      return client.store.relay({ ...part, receivers: tokens, body: step.payload })
    case "forget":
      return Effect.flatMap(localMillis, (now) => {
        const calledAt = step.calledIn === undefined ? undefined : now + step.calledIn
        return Effect.andThen(client.store.forget(id, calledAt), read())
      })
    case "cancel":
      return client.cancel(step.token, { id })
  }
}

/** Replaces times by names, because they differ by the time between the two calls. */
const compare = (left: any, right: any, path: string): void => {
  if (typeof left === "number" && typeof right === "number" && /(finished|forgotten)At$/.test(path)) return
  if (typeof left === "number" && typeof right === "number" && /Millis$/.test(path)) {
    assert.isAtMost(Math.abs(left - right), 5_000, path)
  } else if (typeof left === "object" && typeof right === "object" && left !== null && right !== null) {
    assert.sameMembers(Object.keys(left), Object.keys(right), path)
    for (const name of Object.keys(left)) compare(left[name], right[name], `${path}.${name}`)
  } else {
    assert.strictEqual(left, right, path)
  }
}

const byToken = <A extends { readonly _tag: string }>(events: ReadonlyArray<A>) =>
  [...events].sort((a, b) => JSON.stringify(a) < JSON.stringify(b) ? -1 : 1)

const makeSide = (make: Backend["make"]) =>
  Effect.gen(function*() {
    const server = yield* make
    const processes = yield* Effect.replicateEffect(server.connect, clients)
    return processes.map((process) => new Client(process, ""))
  })

describe("flights in memory and on Redis", () => {
  it.live("Both stores give the same answers and messages about flights on random walks", () =>
    Effect.gen(function*() {
      const left = yield* makeSide(redis(redisUrl()))
      const right = yield* makeSide(memory)
      const seen = new Map<string, number>()
      const property = FastCheck.property(
        FastCheck.array(step, { minLength: 5, maxLength: 50, size: "max" }),
        (steps) => {
          const id = randomUUID()
          // Only large outcomes are confirmed, so a cancellation never is.
          const possible = steps.filter(({ verb }, i) =>
            verb !== "confirm" || !steps.slice(0, i).some(({ verb }) => verb === "cancel")
          )
          const walk = Effect.forEach(possible, (step) =>
            Effect.gen(function*() {
              const answer = yield* run(left[step.client]!, id, step)
              compare(answer, yield* run(right[step.client]!, id, step), step.verb)
              for (let i = 0; i < clients; i++) {
                const told = byToken(yield* left[i]!.events)
                compare(told, byToken(yield* right[i]!.events), `inbox ${i} after ${step.verb}`)
                for (const { _tag } of told) seen.set(_tag, (seen.get(_tag) ?? 0) + 1)
              }
              for (const [, tag] of (JSON.stringify(answer) ?? "").matchAll(/"_tag":"(\w+)"/g)) {
                seen.set(`${step.verb} ${tag}`, (seen.get(`${step.verb} ${tag}`) ?? 0) + 1)
              }
            }), { discard: true })
          return Effect.runPromise(walk)
        }
      )
      yield* Effect.promise(() => FastCheck.assert(property, { numRuns: 150 }))
      const usual = [
        ...["Leads", "Follows", "Outcome", "Cached", "Gone"].map((tag) => `join ${tag}`),
        ...["Leads", "Follows", "Outcome", "Stored", "Gone"].map((tag) => `refresh ${tag}`),
        ...["Outcome", "Gone"].map((tag) => `fetch ${tag}`),
        ...["Accepted", "Forgotten", "Superseded", "Outcome"].map((tag) => `finish ${tag}`),
        ...["Found", "Gone"].map((tag) => `readCached ${tag}`),
        ...["run Found", "run Stale", "leave Stale", "confirm Outcome", "forget Found", "forget Gone"],
        ...["Outcome", "Stored", "Moved", "Relayed"]
      ]
      for (const what of usual) assert.isAbove(seen.get(what) ?? 0, 0, what)
      // All walks are needed to see all of that, however busy the machine is.
    }), 120_000)
})
