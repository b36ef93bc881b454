/** What is listed: all that is held, waited for or under way. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { Dlock } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { newKey, untilWaiting } from "../../support/processes.js"

type Listed = Dlock.Inspection<Dlock.Kind | "flight">

const all = (dlock: Dlock.Service, options: Dlock.ListOptions): Effect.Effect<ReadonlyArray<Listed>, unknown> =>
  Effect.map(Stream.runCollect(dlock.list(options)), (found) => [...found].sort((a, b) => a.key < b.key ? -1 : 1))

const namesOf = (listed: ReadonlyArray<Listed>): ReadonlyArray<string> =>
  listed.map(({ key, kind }) => `${kind} ${key}`)

export const listing = ({ elapse, makeServer, name, test, ttlMillis }: World): void => {
  describe(`listing on ${name}`, () => {
    test("`list` returns all that is held, waited for or under way, once each, and nothing that is free", () =>
      Effect.gen(function*() {
        const process = yield* makeServer
        const [a, b] = [yield* process, yield* process]
        const under = yield* newKey
        const [lock, free, semaphore, shared, id] = ["a", "b", "c", "d", "e"].map((name) => `${under}/${name}`)
        yield* a.dlock.once(lock!, { metadata: "me" })
        const waiter = yield* Effect.forkChild(Effect.scoped(b.dlock.lock(lock!)))
        yield* untilWaiting(a.dlock, lock!, 1)
        yield* a.dlock.withLock(Effect.void, free!)
        for (const { dlock } of [a, b]) yield* (yield* dlock.semaphore(semaphore!, { permits: 2 })).take(1)
        yield* (yield* a.dlock.readWriteLock(shared!)).read
        const gate = yield* Deferred.make<void>()
        const leads = yield* Effect.forkChild(a.dlock.fanout(id!, Deferred.await(gate)))
        const flight = (dlock: Dlock.Service, followers: number) =>
          Effect.repeat(Effect.tap(dlock.inspect(id!, "flight"), Effect.yieldNow), {
            until: (seen) => seen.leader !== undefined && seen.followers === followers
          })
        yield* flight(a.dlock, 0)
        const follows = yield* Effect.forkChild(b.dlock.fanout(id!, Effect.die("led already")))
        yield* flight(a.dlock, 1)
        yield* elapse(0.5)

        const found = yield* all(b.dlock, { startsWith: under })
        assert.deepStrictEqual(namesOf(found), [
          `lock ${lock}`,
          `semaphore ${semaphore}`,
          `readWriteLock ${shared}`,
          `flight ${id}`
        ])
        const [first, second, third, fourth] = found
        assert(first?.kind === "lock" && second?.kind === "semaphore")
        assert(third?.kind === "readWriteLock" && fourth?.kind === "flight")
        assert.deepInclude(first, { waiting: 1, used: 1 })
        assert.strictEqual(first.holders[0]?.metadata, "me")
        assert.deepInclude(second, { used: 2, permits: 2 })
        assert.strictEqual(third.readers.length, 1)
        assert.strictEqual(fourth.followers, 1)
        for (const passed of [first.holders[0]?.heldFor, fourth.leader?.runningFor]) {
          assert.isAtLeast(Duration.toMillis(passed!), ttlMillis / 2 - 1)
          assert.isBelow(Duration.toMillis(passed!), 10 * ttlMillis)
        }
        assert.deepStrictEqual(namesOf(yield* all(a.dlock, { startsWith: under, kinds: ["flight", "semaphore"] })), [
          `semaphore ${semaphore}`,
          `flight ${id}`
        ])
        yield* Deferred.succeed(gate, undefined)
        yield* Fiber.join(leads)
        yield* Fiber.join(follows)
        yield* Fiber.interrupt(waiter)
        assert.deepStrictEqual(yield* all(a.dlock, { startsWith: id }), [])
      }))

    test("`list` returns keys as callers wrote them, not as Redis stores them", () =>
      Effect.gen(function*() {
        const { dlock } = yield* yield* makeServer
        const under = yield* newKey
        const keys = ["{tag}a", "%7B", "a:b:fence", "*?[a]", "é 💥", "{", "}"].map((key) => under + key).sort()
        for (const key of keys) yield* dlock.once(key)
        assert.deepStrictEqual((yield* all(dlock, { startsWith: under })).map(({ key }) => key), keys)
      }))

    test("`list` returns each lock once, also of more than it reads concurrently", () =>
      Effect.gen(function*() {
        const { dlock } = yield* yield* makeServer
        const under = yield* newKey
        const keys = Array.from({ length: 1_200 }, (_, i) => `${under}/${10_000 + i}`)
        yield* Effect.forEach(keys, (key) => dlock.once(key), {
          concurrency: "unbounded",
          discard: true
        })
        assert.deepStrictEqual((yield* all(dlock, { startsWith: under })).map(({ key }) => key), keys)
      }))
  })
}
