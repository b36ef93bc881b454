/** When `dlock board` reads Redis. */
import { assert, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Poller } from "../../../cli/board/poller.js"
import { crons, cronsOf } from "../../../src/internal/cron/access.js"

/** Runs a board for a minute. Its polls take these times, and the next one never ends. Returns each `readAt`. */
const readingsWith = (...pollMillis: Array<number>) =>
  Effect.gen(function*() {
    const [dlock, poller] = [yield* Dlock.Dlock, new Poller({}, Effect.succeed("empty"))]
    const readings = new Set<number>()
    const wait = Effect.suspend(() => {
      readings.add(poller.changeSince().readAt)
      return Effect.sleep(pollMillis.shift() ?? Infinity)
    })
    const slow: Dlock.Service = { ...dlock, list: () => Stream.drain(Stream.fromEffect(wait)) }
    yield* Effect.forkChild(Effect.provideService(poller.run, Dlock.Dlock, slow))
    yield* TestClock.adjust("1 minute")
    return [...readings].slice(1)
  }).pipe(Effect.provide(Dlock.layerMemory))

it.effect("The board pauses for as long as it has read, but at least for 300 ms", () =>
  Effect.map(readingsWith(100, 1_000, 100), (readings) => assert.deepStrictEqual(readings, [100, 1_400, 2_500])))

it.effect("The board pauses for at most 10 seconds", () =>
  Effect.map(readingsWith(20_000, 100), (readings) => assert.deepStrictEqual(readings, [20_000, 30_100])))

it.effect("After a suspension during a poll, the board does not show what that has read, and reads again immediately", () =>
  Effect.map(readingsWith(100, 12_000, 100), (readings) => assert.deepStrictEqual(readings, [100, 12_500])))

it.effect("If Redis stays slow, the board skips only one reading", () =>
  Effect.map(readingsWith(100, 5_000, 5_000), (readings) => assert.deepStrictEqual(readings, [100, 10_400])))

it.effect("The board reads locks, cron jobs and servers concurrently, and searches for cron jobs in the background", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const real = yield* cronsOf(dlock)
    const calls = { searches: 0, reads: 0 }
    const slowly = (name: keyof typeof calls) => Effect.andThen(Effect.sync(() => calls[name]++), Effect.sleep(200))
    const slow = {
      ...dlock,
      list: () => Stream.drain(Stream.fromEffect(Effect.sleep(200))),
      health: Effect.delay(dlock.health, 200),
      [crons]: {
        ...real,
        keys: Effect.as(slowly("searches"), ["job"]),
        inspect: (key: string) => Effect.andThen(slowly("reads"), real.inspect(key))
      }
    }
    const poller = new Poller({}, Effect.succeed("empty"))
    const board = Effect.andThen(poller.cronJobs.search, poller.run)
    yield* Effect.forkChild(Effect.provideService(board, Dlock.Dlock, slow))
    yield* TestClock.adjust(12_000)
    assert.deepStrictEqual(calls, { searches: 3, reads: 24 })
  }).pipe(Effect.provide(Dlock.layerMemory)))

it.effect("With many cron jobs, the first poll reads all of them, and each later one the next 100", () =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const real = yield* cronsOf(dlock)
    const keys = Array.from({ length: 250 }, (_, i) => `job ${i}`)
    const read: Array<string> = []
    const inspect = (key: string) => Effect.andThen(Effect.sync(() => read.push(key)), real.inspect(key))
    const many = { ...dlock, [crons]: { ...real, keys: Effect.succeed(keys), inspect } }
    const { cronJobs } = new Poller({}, Effect.succeed("empty"))
    const readOnce = Effect.map(cronJobs.read, () => read.splice(0))
    const polls = Effect.andThen(cronJobs.search, Effect.replicateEffect(readOnce, 4))
    const [first = [], ...later] = yield* Effect.provideService(polls, Dlock.Dlock, many)
    assert.deepStrictEqual([first.length, ...later.map(({ length }) => length)], [250, 100, 100, 100])
    assert.strictEqual(new Set(later.flat()).size, 250)
  }).pipe(Effect.provide(Dlock.layerMemory)))
