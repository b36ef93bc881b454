/** examples/streamedAnswer.ts, when its generator or the user's own Redis client fails. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import { Cause, Effect, Fiber, Queue, Stream } from "effect"
import { Dlock } from "effect-dlock"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { onTestFinished } from "vitest"
import { sharedAnswer } from "../../../examples/streamedAnswer.js"
import { longTtl } from "../../support/longTtl.js"
import { redisUrl } from "../../support/needs.js"
import { until } from "../../support/until.js"

const url = redisUrl()

/** A caller with its own connections, as in another process. The test feeds its generator through `chunks`. */
const ask = Effect.fnUntraced(function*(id: string, first: string, ttl: number = longTtl) {
  const redis = new Redis(url)
  onTestFinished(() => redis.disconnect())
  yield* Effect.promise(() => redis.ping())
  const chunks = yield* Queue.unbounded<string, Cause.Done>()
  yield* Queue.offer(chunks, first)
  const texts: Array<string> = []
  const logs: Array<string> = []
  const runs = { ended: 0 }
  const generate = Stream.ensuring(Stream.fromQueue(chunks), Effect.sync(() => runs.ended++))
  const caller = yield* sharedAnswer(redis, id, generate).pipe(
    Stream.runForEach((text) => Effect.sync(() => texts.push(text))),
    Effect.provide(Dlock.layerRedis({ url, ttl })),
    TestEdition.loggedTo(({ cause, message }) => void logs.push(`${String(message)} ${cause}`)),
    Effect.forkChild
  )
  yield* until(() => texts.length > 0)
  const ended = Effect.timeout(Fiber.join(caller), "25 seconds")
  const finish = (last: string) => Effect.all([Queue.offer(chunks, last), Queue.end(chunks), ended])
  return { caller, chunks, ended, finish, logs, redis, runs, texts }
})

it.live("A generator that dies fails every caller, and a retry never shows its text", () =>
  Effect.gen(function*() {
    const id = randomUUID()
    const [leader, follower] = [yield* ask(id, "old"), yield* ask(id, "unused")]
    yield* Effect.repeat(Dlock.inspect(`answer:${id}`, "flight"), { until: ({ followers }) => followers === 1 }).pipe(
      Effect.provide(Dlock.layerRedis({ url }))
    )
    yield* Queue.failCause(leader.chunks, Cause.die(new Error("out of order")))
    for (const { ended } of [leader, follower]) {
      assert.include(Cause.pretty(yield* Effect.flip(Effect.sandbox(ended))), "out of order")
    }
    const retry = yield* ask(id, "new")
    yield* retry.finish(" text")
    assert.deepStrictEqual([...new Set(retry.texts)], ["new", "new text"])
  }))

it.live("After a shutdown of the generating process, a retry never shows its text", () =>
  Effect.gen(function*() {
    const id = randomUUID()
    yield* Fiber.interrupt((yield* ask(id, "old")).caller)
    assert.deepStrictEqual((yield* ask(id, "new")).texts, ["new"])
  }))

it.live("A lost lease stops the generator, and the text starts over", () =>
  Effect.gen(function*() {
    const id = randomUUID()
    // Only a renewal reveals the loss.
    const { finish, redis, runs, texts } = yield* ask(id, "old", 10_000)
    yield* Effect.promise(async () => redis.del(await redis.keys(`dlock*${id}*`)))
    yield* until(() => runs.ended === 1)
    yield* finish("new")
    assert.deepStrictEqual([...new Set(texts)], ["old", "new"])
  }))

it.live("If the user's own client fails, that is logged, and every caller still gets the answer", () =>
  Effect.gen(function*() {
    const id = randomUUID()
    const [leader, follower] = [yield* ask(id, "one"), yield* ask(id, "unused")]
    for (const { redis } of [leader, follower]) redis.disconnect()
    // Both read, and the leader also writes.
    yield* Effect.raceFirst(until(() => leader.logs.length === 2 && follower.logs.length === 1), leader.ended)
    yield* Effect.andThen(leader.finish(" two"), follower.ended)
    for (const { logs, texts } of [leader, follower]) {
      assert.deepStrictEqual(texts, ["one", "one two"])
      assert.include(logs[0], "The preview failed")
    }
  }))

it.live("If the user's own client hangs, that is logged, and the answer still arrives", () =>
  Effect.gen(function*() {
    const { finish, logs, redis, texts } = yield* ask(randomUUID(), "one")
    redis.stream.cork()
    yield* finish(" two")
    assert.deepStrictEqual(texts, ["one", "one two"])
    assert.include(logs.join(), "TimeoutError")
  }))
