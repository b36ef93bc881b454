/** A lock that goes from process to process without being free in between (R50). */
import { assert, describe } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { inspect } from "node:util"
import { Ticket } from "../../../src/index.js"
import type { World } from "../../support/processes.js"
import { isFree, newKey, untilFree, untilWaiting, withShortTtl } from "../../support/processes.js"

const { decodeUnknownSync, encodeSync } = Schema

export const handingOver = ({ elapse, makeServer, name, test, ttlMillis }: World): void => {
  describe(`handing over a lock on ${name}`, () => {
    const setup = Effect.gen(function*() {
      const process = yield* makeServer
      return { a: (yield* process).dlock, b: (yield* process).dlock, key: yield* newKey }
    })

    test("R50: A process that adopts a ticket gets the lock before all waiters, once, with a higher fence and its own terms", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* withShortTtl(setup)
        const waiter = yield* Effect.forkChild(Effect.scoped(Effect.gen(function*() {
          yield* Effect.repeat(isFree(b, key), { until: (free) => !free })
          return (yield* b.lock(key)).fencingToken
        })))
        const [ticket, before] = yield* Effect.scoped(Effect.gen(function*() {
          const lock = yield* a.lock(key, { metadata: "first" })
          yield* untilWaiting(a, key, 1)
          const ticket = yield* lock.handOver
          assert.strictEqual((yield* Effect.flip(lock.check)).reason, "Released")
          return [ticket, lock.fencingToken] as const
        }))
        const adopted = yield* b.adopt(ticket, { metadata: "second" })
        assert.isAbove(adopted.fencingToken, before)
        assert.strictEqual((yield* Effect.flip(Effect.scoped(a.adopt(ticket)))).reason, "TicketOver")
        const { holders, waiting } = yield* a.inspect(key)
        assert.deepStrictEqual(holders.map(({ metadata }) => metadata), ["second"])
        assert.strictEqual(waiting, 1)
        yield* elapse(2)
        yield* adopted.check
        yield* adopted.release
        assert.isAbove(yield* Fiber.join(waiter), adopted.fencingToken)
        yield* untilFree(a, key)
      }))

    test("R50: A lock that no process adopts is free after a ttl, and at once when another process asks for it", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        for (const isAsked of [false, true]) {
          const ticket = yield* (yield* a.once(key, isAsked ? {} : { ttl: ttlMillis })).handOver
          if (isAsked) {
            assert.isFalse(yield* isFree(b, key))
            assert.strictEqual(yield* b.askRelease(key), 1)
          } else yield* elapse(1.05)
          yield* (yield* b.once(key)).release
          const { reason } = yield* Effect.flip(Effect.scoped(b.adopt(ticket)))
          assert.strictEqual(reason, "TicketOver")
        }
      }))

    test("R50: Permits are handed over without a change", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const [one, other] = [
          yield* a.semaphore(key, { permits: 3, reentrant: "wait" }),
          yield* b.semaphore(key, { permits: 3 })
        ]
        yield* one.take(1)
        const ticket = yield* (yield* one.take(2)).handOver
        assert.strictEqual(yield* other.available, 0)
        const adopted = yield* b.adopt(ticket)
        assert.strictEqual(yield* other.available, 0)
        yield* adopted.release
        assert.strictEqual(yield* other.available, 2)
      }))

    test("A ticket can be sent as JSON, and does not show in logs", () =>
      Effect.gen(function*() {
        const { a, b, key } = yield* setup
        const lock = yield* a.once(key)
        const ticket = yield* lock.handOver
        for (const shown of [inspect(ticket), String(ticket.token), JSON.stringify(ticket)]) {
          assert.notInclude(shown, lock.token)
        }
        const message = JSON.stringify(encodeSync(Ticket.Ticket)(ticket))
        yield* b.adopt(decodeUnknownSync(Ticket.Ticket)(JSON.parse(message)))
      }))

    test("One of several keys that are held as one lease cannot be handed over", () =>
      Effect.gen(function*() {
        const { a, key } = yield* setup
        const exit = yield* Effect.exit(
          a.withMulti(Effect.flatMap(a.current(key), (lock) => Option.getOrThrow(lock).handOver), [key, `${key}/2`])
        )
        assert(Exit.isFailure(exit))
        assert.include(String(Cause.squash(exit.cause)), "cannot be handed over")
      }))
  })
}
