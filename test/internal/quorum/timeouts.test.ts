/** How long a quorum waits for a member, and how often a grace is polled, on both sides of their limits. */
import { assert, describe } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { BackendError } from "../../../src/DlockError.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import { Members } from "../../../src/internal/quorum/members.js"
import * as QuorumStore from "../../../src/internal/quorum/quorumStore.js"
import * as Graces from "../../../src/internal/redis/grace/graces.js"
import type { Age } from "../../../src/internal/redis/lua/generated.js"
import type { Sender } from "../../../src/internal/redis/sending/sender.js"
import * as Assembly from "../../../src/internal/service.js"
import { now, test } from "../../support/virtualProcesses.js"
import { wrapStore } from "../../support/wrapStore.js"

const timedOut = new BackendError({ operation: "any", reason: "Timeout", outcome: "Unknown", cause: "silent" })

const quorumOf = (size: number, ttl: number, commandTimeout: number) =>
  Effect.gen(function*() {
    const frozen = new Set<string>()
    let latency = 0
    const memberOf = (name: string) =>
      Effect.gen(function*() {
        const server = yield* Memory.makeServer()
        const store = wrapStore(yield* server.connect(name), (command) =>
          Effect.suspend(() => {
            if (frozen.has(name)) return Effect.delay(Effect.fail(timedOut), commandTimeout)
            return latency > 0 ? Effect.delay(command, latency) : command
          }))
        return { name, id: () => name, isOpen: () => true, store }
      })
    const members = yield* Effect.forEach([..."abcdefg"].slice(0, size), memberOf)
    const order = new Members(members, yield* Effect.clockWith(Effect.succeed), commandTimeout, () => {}).orderOf("k")
    const store = yield* QuorumStore.make({
      members,
      commandTimeout: Duration.millis(commandTimeout),
      whyNotIndependent: () => undefined
    })
    const dlock = yield* Assembly.make(store, { ttl, commandTimeout })
    yield* Effect.sleep(1_000)
    return {
      dlock,
      /** Freezes the members that a call for "k" tries first. */
      freeze: (count: number) =>
        Effect.sync(() => order.slice(0, count).forEach((at) => frozen.add(members[at]!.name))),
      slowDown: (millis: number) => Effect.sync(() => latency = millis),
      /** The time from a call until the start of its job. */
      delayOf: (call: "withLock" | "fanout") =>
        Effect.gen(function*() {
          const calledAt = yield* now
          return (call === "withLock" ? yield* dlock.withLock(now, "k") : yield* dlock.fanout("k", now)) - calledAt
        })
    }
  })

describe("R24: the silent members of a quorum", () => {
  const delays = [
    [1_000, 5_000, 100],
    [10_000, 5_000, 500],
    [40_000, 5_000, 2_000],
    [300_000, 5_000, 2_500],
    [30_000, 1_000, 500],
    [300_000, 60_000, 15_000]
  ] as const
  for (const call of ["withLock", "fanout"] as const) {
    for (const [ttl, commandTimeout, delay] of delays) {
      test(`One delays \`${call}\` once, by ${delay} ms (ttl: ${ttl}, commandTimeout: ${commandTimeout})`, () =>
        Effect.gen(function*() {
          const { delayOf, freeze } = yield* quorumOf(3, ttl, commandTimeout)
          assert.closeTo(yield* Effect.andThen(freeze(1), delayOf(call)), delay, 10)
          assert.strictEqual(yield* delayOf(call), 0)
        }))
    }

    for (const [count, size] of [[2, 5], [3, 7]] as const) {
      test(`With a long ttl, \`${call}\` succeeds although ${count} of ${size} freeze`, () =>
        Effect.gen(function*() {
          const { delayOf, freeze } = yield* quorumOf(size, 300_000, 5_000)
          assert.closeTo(yield* Effect.andThen(freeze(count), delayOf(call)), 5_000 * count / (count + 1), 50)
        }))
    }

    test(`With a long ttl, \`${call}\` succeeds although all need most of \`commandTimeout\``, () =>
      Effect.flatMap(
        quorumOf(3, 300_000, 5_000),
        ({ delayOf, slowDown }) => Effect.andThen(slowDown(4_000), delayOf(call))
      ))

    test(`G54: With a long ttl, \`${call}\` fails after \`commandTimeout\` if all are frozen`, () =>
      Effect.gen(function*() {
        const { delayOf, freeze } = yield* quorumOf(3, 300_000, 5_000)
        const calledAt = yield* Effect.andThen(freeze(3), now)
        assert.instanceOf(yield* Effect.flip(delayOf(call)), BackendError)
        assert.closeTo((yield* now) - calledAt, 5_000, 20)
      }))
  }

  for (const commandTimeout of [5_000, 8_000, 30_000]) {
    test(`A waiter with a long ttl outlasts the member that has its queue (commandTimeout: ${commandTimeout})`, () =>
      Effect.gen(function*() {
        const { delayOf, dlock, freeze } = yield* quorumOf(3, 3_600_000, commandTimeout)
        yield* Effect.forkScoped(dlock.withLock(Effect.sleep(60_000), "k"))
        yield* Effect.forkScoped(Effect.delay(freeze(1), 2_000))
        assert.closeTo(yield* Effect.delay(delayOf("withLock"), 1_000), 59_000, 250)
      }))
  }
})

const unwatched: Age = {
  _tag: "Age",
  isKnown: true,
  run: "a",
  former: "",
  history: "",
  createdAt: "",
  watchedMillis: 0,
  node: "",
  replacedAt: 0,
  replacedMillis: 0,
  graceMillis: 0
}

describe("R42: the polls of `graceAfterRestart`", () => {
  // A grace lasts one percent longer than the option, for the drift of clocks.
  for (const [graceMillis, during, after] of [[500, 100, 1_000], [30_000, 3_030, 30_300]] as const) {
    test(`They are ${during} ms apart during a grace of ${graceMillis} ms, and ${after} ms after it`, () =>
      Effect.gen(function*() {
        const polls: Array<number> = []
        const send = ({ read }: { readonly read: (age: Age) => Effect.Effect<void> }) =>
          Effect.andThen(Effect.map(now, (at) => polls.push(at)), read(unwatched))
        const graces = yield* Graces.make({ graceMillis })
        // SAFETY: nothing else of it is used here.
        graces!.add({ sender: { send } as unknown as Sender, noteKey: () => "note", hasSlotOf: () => true })
        yield* Effect.sleep(graceMillis + 3 * after)
        assert.deepStrictEqual([polls[2]! - polls[1]!, polls.at(-1)! - polls.at(-2)!], [during, after])
      }))
  }
})
