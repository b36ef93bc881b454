/**
 * Short names for requests to the flight port. A test has three processes `a`, `b` and `c` on one server, and an id.
 */
import * as Edition from "#edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import type { FlightAnswer, FlightEvent, FlightStore, JoinAnswer } from "../../../src/internal/port/flightStore.js"
import { allTold } from "../../support/inbox.js"
import type { Backend, Process } from "../clients.js"
import { long } from "../clients.js"

export interface Terms {
  readonly id?: string
  readonly ttl?: number
  readonly keep?: number
  readonly stale?: number
  /** Whether the payload is a failure, or the request accepts one. */
  readonly failure?: boolean
  readonly retention?: number
  readonly replaces?: string
  readonly rejects?: string
  /** By the clock of `localMillis`. */
  readonly endedAt?: number
}

export const localMillis = Effect.clockWith((clock) => Effect.succeed(Edition.monotonicMillis(clock)))

export class Client {
  constructor(readonly process: Process, readonly id: string) {}

  get store(): FlightStore {
    return this.process.store.flights
  }

  join(token: string, { failure = false, replaces, id = this.id, keep = 0, rejects, ttl = long }: Terms = {}) {
    return this.store.join({
      id,
      token,
      replaces,
      isWanted: () => true,
      rejects,
      ttlMillis: ttl,
      keepMillis: keep,
      acceptsFailure: failure,
      waitsForConnection: true
    })
  }

  refresh(token: string, { id = this.id, ttl = long }: Terms = {}) {
    return Effect.map(this.store.refresh([{ id, token, ttlMillis: ttl }], true), (answers) => {
      assert.lengthOf(answers, 1)
      return answers[0]!
    })
  }

  /** Whether the store has accepted the outcome. */
  finish(token: string, payload: string, terms?: Terms) {
    return Effect.map(this.answerToFinish(token, payload, terms), ({ _tag }) => _tag !== "Superseded")
  }

  answerToFinish(
    token: string,
    payload: string,
    { endedAt, failure = false, id = this.id, keep = 0, retention = long, stale = 0 }: Terms = {}
  ) {
    return this.store.finish({
      id,
      token,
      payload,
      endedAt,
      retentionMillis: retention,
      keepMillis: keep,
      staleMillis: stale,
      isFailure: failure,
      endsCache: !failure,
      waitsForConnection: true
    })
  }

  readCached({ failure = false, keep = long, stale = 0 }: Terms = {}) {
    const terms = { keepMillis: keep, staleMillis: stale, acceptsFailure: failure, waitsForConnection: true }
    return this.store.readCached({ id: this.id, ttlMillis: long, maxAgeMillis: keep + stale, ...terms })
  }

  leave(token: string, id = this.id) {
    return this.store.leave({ id, token })
  }

  returnRevalidation(token: string) {
    return this.store.leave({ id: this.id, token, returnsRevalidation: true })
  }

  refuse(token: string) {
    return this.store.refuse({ id: this.id, token })
  }

  cancel(token: string, { id = this.id, retention = long }: Terms = {}) {
    const request = { id, token, payload: "cancelled", retentionMillis: retention }
    return Effect.flatMap(localMillis, (now) => this.store.cancel({ ...request, until: now + long }))
  }

  relay(token: string, receivers: ReadonlyArray<string>, body = "text") {
    return this.store.relay({ id: this.id, token, receivers, body })
  }

  fetch(token: string) {
    return this.store.fetch({ id: this.id, token })
  }

  confirm(...tokens: ReadonlyArray<string>) {
    return this.store.confirm(tokens.map((token) => ({ id: this.id, token })))
  }

  /** All messages since the last call. A probe returns after all earlier messages. */
  get events(): Effect.Effect<ReadonlyArray<FlightEvent>> {
    const isMessage = ({ _tag }: FlightEvent) => _tag !== "Subscribed" && _tag !== "Unsubscribed"
    return this.store.probe.pipe(
      Effect.andThen(allTold(this.store.inbox)),
      Effect.map((events) => events.filter(isMessage))
    )
  }
}

export const world = (make: Backend["make"]) =>
  Effect.gen(function*() {
    const server = yield* make
    const id = randomUUID()
    const client = Effect.map(server.connect, (process) => new Client(process, id))
    return { server, id, ...yield* Effect.all({ a: client, b: client, c: client }, { concurrency: 3 }) }
  })

export const leads = (answer: JoinAnswer | FlightAnswer) => {
  assert.strictEqual(answer._tag, "Leads")
  assert(answer._tag === "Leads")
  return answer
}

export const follows = (answer: JoinAnswer | FlightAnswer) => {
  assert.strictEqual(answer._tag, "Follows")
  assert(answer._tag === "Follows")
  return answer
}

export const outcome = (answer: JoinAnswer | FlightAnswer | FlightEvent) => {
  assert.strictEqual(answer._tag, "Outcome")
  assert(answer._tag === "Outcome")
  return answer.payload
}

export const gone = (answer: { readonly _tag: string }): void => assert.strictEqual(answer._tag, "Gone")
