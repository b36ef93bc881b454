/** When Redis deletes a payload (R67, confirmed outcomes). The contract suite has what followers see of that. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { redisUrl } from "../../support/needs.js"
import { redis as ownServer } from "../../support/redisServer.js"
import { flightKeysOf, openClient, redis } from "../backends.js"
import { long } from "../clients.js"
import type { Terms } from "./clients.js"
import { outcome, world } from "./clients.js"

const setup = (url = redisUrl()) =>
  Effect.gen(function*() {
    const { a, b, id } = yield* world(redis(url))
    const admin = yield* openClient(url)
    const [, , marks, outcomes] = flightKeysOf(id)
    /** A run whose payload is its name, with the followers `<name>1` and `<name>2`. */
    const run = (name: string, terms?: Terms) =>
      Effect.all([a.join(name), b.join(`${name}1`), b.join(`${name}2`), a.finish(name, name, terms)])
    const assertStored = (...payloads: Array<string>) =>
      Effect.promise(async () => assert.sameMembers(await admin.hvals(outcomes), payloads))
    return { admin, assertStored, b, forget: a.store.forget(id), id, marks, run }
  })

describe("the payload of a confirmed outcome", () => {
  it.live("R67: It goes with the last confirmation of its run, even if another run ended in the same millisecond", () =>
    Effect.gen(function*() {
      const { admin, assertStored, b, marks, run } = yield* setup()
      yield* Effect.all([run("A"), run("B")])
      const score = yield* Effect.promise(() => admin.zscore(marks, "A1"))
      yield* Effect.promise(() => admin.zadd(marks, score!, "B", score!, "B1", score!, "B2"))
      yield* b.confirm("B1", "B1", "A1")
      yield* assertStored("A", "B")
      yield* b.confirm("B2")
      yield* assertStored("A")
      assert.strictEqual(outcome(yield* b.fetch("A2")), "A")
    }))

  it.live("R22, R67: It stays for a follower that the limited search does not reach", () =>
    Effect.gen(function*() {
      const { admin, assertStored, b, marks, run } = yield* setup()
      // Entries with the same expiry are ordered by token, so these come before the last follower.
      const others = Array.from({ length: 300 }, (_, i) => `A1-${i}`)
      yield* run("A")
      const score = yield* Effect.promise(() => admin.zscore(marks, "A2"))
      yield* Effect.promise(() => admin.zadd(marks, ...others.flatMap((token) => [score!, token])))
      yield* b.confirm("A1")
      yield* assertStored("A")
      assert.strictEqual(outcome(yield* b.fetch("A2")), "A")
    }))

  it.live("R67: A cached one goes once it is both confirmed and replaced or forgotten, in either order", () =>
    Effect.gen(function*() {
      const { assertStored, b, forget, run } = yield* setup()
      yield* run("A", { keep: long })
      yield* b.confirm("A1", "A2")
      yield* assertStored("A")
      yield* Effect.all([run("B", { keep: long }), run("C", { keep: long }), forget])
      yield* assertStored("B", "C")
      yield* b.confirm("B1", "B2", "C1", "C2")
      yield* Effect.all([run("D", { keep: long }), b.confirm("D1", "D2"), forget])
      yield* assertStored()
    }))

  it.live("R8, R67: It goes on a full Redis, and beside a key of another program", () =>
    Effect.gen(function*() {
      const { admin, assertStored, b, id, run } = yield* setup((yield* ownServer).url)
      yield* run("A")
      yield* Effect.promise(() => admin.set(flightKeysOf("foreign")[0], "text"))
      yield* Effect.promise(() => admin.config("SET", "maxmemory", "1"))
      yield* b.store.confirm([{ id: "foreign", token: "F" }, { id, token: "A1" }, { id, token: "A2" }])
      yield* assertStored()
    }))
})
