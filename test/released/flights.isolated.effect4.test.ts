/** Processes of the released version share flights and messages with present ones. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise, Fencing } from "effect-dlock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { down, failFor, local, NotFound } from "../api/fanout/localErrors.suite.js"
import { makeJob } from "../api/fanout/sharing.suite.js"
import { manualJob, rejectionOf } from "../api/promise/support.js"
import { redisUrl, sharedRedis } from "../support/needs.js"
import { newKey, untilFollowers, untilFound } from "../support/processes.js"
import type { Release } from "./releases.js"
import { indexOf, releases } from "./releases.js"

const both = (release: Release) =>
  Effect.gen(function*() {
    const released: { readonly Dlock: typeof Dlock } = yield* Effect.promise(() => import(indexOf(release).href))
    const options = { ...sharedRedis(), prefix: randomUUID() }
    const open = Effect.sync(() => new Redis(options.url))
    return {
      prefix: options.prefix,
      client: yield* Effect.acquireRelease(open, (client) => Effect.sync(() => client.disconnect())),
      now: Context.get(yield* Layer.build(Dlock.layerRedis(options)), Dlock.Dlock),
      then: Context.get(yield* Layer.build(released.Dlock.layerRedis(options)), released.Dlock.Dlock)
    }
  })

const untilEnded = (dlock: Dlock.Service, id: string) =>
  untilFound(Effect.orDie(dlock.inspect(id, "flight")), ({ leader }) => leader === undefined)

describe.each(releases)("the cache next to processes of %s", (release) => {
  it.live("A call with a plain `keep` gets neither a cached failure nor a stale result, and replaces both", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const options = { keep: () => 10, stale: "1 hour" } as const
      yield* Effect.flip(now.fanout("failed", Effect.fail("not found"), { keep: () => "1 hour" }))
      yield* now.fanout("stale", Effect.succeed("old"), options)
      yield* Effect.sleep(20)
      for (const id of ["failed", "stale"]) {
        assert.strictEqual(yield* then.fanout(id, Effect.succeed("new"), { keep: "1 hour" }), "new")
        assert.strictEqual(yield* now.fanout(id, Effect.succeed("newer"), options), "new")
      }
    }))

  it.live("The released version reads a defect that has a code", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const job = makeJob<number>()
      yield* Effect.forkChild(Effect.exit(now.fanout("id", job.effect)))
      yield* job.started
      const follower = yield* Effect.forkChild(Effect.catchDefect(then.fanout("id", Effect.void), Effect.succeed))
      yield* untilFollowers(now, "id", 1)
      yield* Deferred.die(job.outcome, Object.assign(new RangeError("outer"), { code: "E502" }))
      assert.strictEqual(String(yield* Fiber.join(follower)), "RangeError: outer")
    }))

  it.live("The released version reads a failure that has a cause", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const [begun, done] = [yield* Deferred.make<void>(), yield* Deferred.make<never, Error>()]
      yield* Effect.forkChild(
        Effect.exit(now.fanout("id", Effect.andThen(Deferred.succeed(begun, undefined), Deferred.await(done))))
      )
      yield* Deferred.await(begun)
      const follower = yield* Effect.forkChild(Effect.flip(then.fanout("id", Effect.fail(new Error("own")))))
      yield* untilFollowers(now, "id", 1)
      yield* Deferred.fail(done, new Error("outer", { cause: new Error("inner") }))
      assert.deepInclude(yield* Fiber.join(follower), { message: "outer", cause: { name: "Error", message: "inner" } })
    }))
})

describe.each(releases)("a result with a date next to processes of %s", (release) => {
  const at = new Date(5)
  const [keep, text] = ["1 hour", at.toISOString()] as const
  const settled = (call: Effect.Effect<unknown, object>) =>
    Effect.catch(call, (error) => Effect.succeed(Reflect.get(error, "reason")))
  const since = (first: Release) => releases.indexOf(release) >= releases.indexOf(first)

  it.live("Before 4.10, a follower gets `Decode`, and a leader gives everyone `Encode`", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      for (
        const [leads, follows, expected] of [[now, then, [at, "Decode"]], [then, now, ["Encode", "Encode"]]] as const
      ) {
        const [id, job] = [yield* newKey, makeJob<Date>()]
        const leader = yield* Effect.forkChild(settled(leads.fanout(id, job.effect)))
        yield* job.started
        const follower = yield* Effect.forkChild(settled(follows.fanout(id, job.mustNotRun)))
        yield* untilFollowers(now, id, 1)
        yield* Deferred.succeed(job.outcome, at)
        const got = [yield* Fiber.join(leader), yield* Fiber.join(follower)]
        assert.deepStrictEqual(got, since("4.10.0") ? [at, at] : [...expected])
      }
    }))

  it.live("After a rollback, its cache entry is a miss from 4.3 to 4.9, and the text that replaces it stays text", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      yield* now.fanout("id", Effect.succeed(at), { keep })
      yield* untilEnded(now, "id")
      const old = yield* settled(then.fanout("id", Effect.succeed(text), { keep }))
      yield* untilEnded(now, "id")
      const upgraded = yield* settled(now.fanout("id", Effect.die("It is cached"), { keep }))
      assert.deepStrictEqual(
        [old, upgraded],
        since("4.10.0") ? [at, at] : since("4.3.0") ? [text, text] : ["Decode", at]
      )
    }))
})

describe.each(releases)("fenced writes next to processes of %s", (release) => {
  it.live("Each version refuses a holder that the other has superseded, also with a `keyPrefix`", () =>
    Effect.gen(function*() {
      const released: { readonly Fencing: typeof Fencing } = yield* Effect.promise(() => import(indexOf(release).href))
      for (const keyPrefix of ["", "app:"]) {
        const open = Effect.sync(() => new Redis(redisUrl(), { keyPrefix }))
        const client = yield* Effect.acquireRelease(open, (client) => Effect.sync(() => client.disconnect()))
        for (const [later, earlier] of [[Fencing, released.Fencing], [released.Fencing, Fencing]] as const) {
          const key = randomUUID()
          yield* later.write(client, { key, fencingToken: 2 }, key, "INCR")
          const late = earlier.write(client, { key, fencingToken: 1 }, key, "INCR")
          assert.deepInclude(yield* Effect.flip(late), { reason: "Superseded" })
        }
      }
    }))
})

const withoutMaxRun = releases.slice(0, releases.indexOf("4.3.0"))

describe.concurrent.each(withoutMaxRun)("`maxRun` and `accept` next to processes of %s", (release) => {
  const keep = "1 hour"

  it.live("The released version ignores `maxRun`, and that of a follower does not end its job", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const job = makeJob<string>()
      const leader = yield* Effect.forkChild(then.fanout("id", job.effect, { maxRun: 50 }))
      yield* job.started
      const follower = yield* Effect.forkChild(now.fanout("id", Effect.succeed("own"), { maxRun: 50 }))
      yield* untilFollowers(now, "id", 1)
      yield* Effect.sleep(200)
      yield* Deferred.succeed(job.outcome, "late")
      assert.deepStrictEqual([yield* Fiber.join(leader), yield* Fiber.join(follower)], ["late", "late"])
    }))

  it.live("A follower of the released version fails after the leader's `maxRun`, and can then run its own job", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      yield* then.health
      const job = makeJob<string>()
      const leader = yield* Effect.forkChild(Effect.flip(now.fanout("id", job.effect, { maxRun: "3 seconds" })))
      yield* job.started
      const ask = then.fanout("id", Effect.succeed("own"))
      for (const error of [yield* Effect.flip(ask), yield* Fiber.join(leader)]) {
        assert.deepInclude({ ...error }, { _tag: "FanoutError", reason: "Interrupted" })
        assert.include(error.message, "maxRun")
      }
      assert.strictEqual(yield* ask, "own")
    }))

  it.live("The released version ignores `accept`, and gets the replacement of a result that another has rejected", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const ask = (dlock: Dlock.Service, value: string) =>
        dlock.fanout("id", Effect.succeed(value), { keep, accept: (result) => result !== "old" })
      assert.deepStrictEqual([yield* ask(then, "old"), yield* ask(then, "unused")], ["old", "old"])
      assert.strictEqual(yield* ask(now, "new"), "new")
      yield* untilEnded(now, "id")
      assert.strictEqual(yield* ask(then, "unused"), "new")
    }))

  it.live("A cached result that does not decode is a miss here, and a failure in the released version", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const schema = { success: Schema.Struct({ sku: Schema.String, price: Schema.Number }), error: Schema.Never }
      const ask = (dlock: Dlock.Service, price: number) =>
        dlock.fanout("id", Effect.succeed({ sku: "a", price }), { keep, schema })
      yield* then.fanout("id", Effect.succeed({ sku: "a" }), { keep })
      assert.deepInclude({ ...yield* Effect.flip(ask(then, 1)) }, { _tag: "FanoutError", reason: "Decode" })
      assert.strictEqual((yield* ask(now, 2)).price, 2)
      yield* untilEnded(now, "id")
      assert.strictEqual((yield* ask(then, 3)).price, 2)
    }))

  it.live("A success that `keep` declines ends what the released version has cached, and a call without `keep` ends nothing", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const declining = { keep: () => 0, accept: () => false }
      const rows = [["a", now, then, declining, "new"], ["b", then, now, {}, "old"]] as const
      for (const [id, runs, reads, options, expected] of rows) {
        yield* reads.fanout(id, Effect.succeed("old"), { keep })
        yield* untilEnded(now, id)
        assert.strictEqual(yield* runs.fanout(id, Effect.succeed("uncached"), options), "uncached")
        yield* untilEnded(now, id)
        assert.strictEqual(yield* reads.fanout(id, Effect.succeed("new"), { keep }), expected)
      }
    }))
})

it.live("`forget` of 4.1 deletes cached failures and stale results", () =>
  Effect.gen(function*() {
    const { now, then } = yield* both("4.1.0")
    for (
      const job of [Effect.fail("not found"), Effect.succeed("old")] as ReadonlyArray<Effect.Effect<string, string>>
    ) {
      yield* Effect.exit(now.fanout("id", job, { keep: () => "1 hour", stale: "1 hour" }))
      assert.isDefined((yield* now.inspect("id", "flight")).cached)
      yield* then.forget("id")
      assert.isUndefined((yield* now.inspect("id", "flight")).cached)
    }
  }))

describe.each(releases)("`forget` next to processes of %s", (release) => {
  it.live("`forget` deletes what processes of the released version have cached, and what they would return", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      const id = yield* newKey
      let runs = 0
      const cached = (dlock: Pick<Dlock.Service, "fanout">) =>
        dlock.fanout(id, Effect.sync(() => ++runs), { keep: "1 minute" })

      assert.deepStrictEqual([yield* cached(then), yield* cached(now)], [1, 1])
      yield* now.forget(id)
      assert.deepStrictEqual([yield* cached(then), yield* cached(now)], [2, 2])
      yield* now.forget(id)

      const [begun, done] = [yield* Deferred.make<void>(), yield* Deferred.make<number>()]
      const job = Effect.andThen(Deferred.succeed(begun, undefined), Deferred.await(done))
      const leader = yield* Effect.forkChild(now.fanout(id, job, { keep: "1 minute" }))
      yield* Deferred.await(begun)
      const follower = yield* Effect.forkChild(cached(then))
      yield* Effect.repeat(now.inspect(id, "flight"), { until: ({ followers }) => followers === 1 })
      yield* now.forget(id)
      yield* Deferred.succeed(done, -1)
      assert.deepStrictEqual([yield* Fiber.join(leader), yield* Fiber.join(follower)], [-1, -1])
      assert.deepStrictEqual([yield* cached(then), yield* cached(now)], [3, 3])
    }).pipe(Effect.scoped))
})

describe.each(releases)("what a version after %s adds", (release) => {
  /** The span is behind the outcome. 4.0.0 writes it otherwise, and both forms are read. */
  it.live("The released version ignores a field of a flight's state and blanks behind an outcome, and its spans are linked", () =>
    Effect.gen(function*() {
      const { client, now, prefix, then } = yield* both(release)
      for (const [first, second, isLinked] of [[then, now, true], [now, then, release !== "4.0.0"]] as const) {
        const id = yield* newKey
        const [begun, done] = [yield* Deferred.make<void>(), yield* Deferred.make<string>()]
        const spans = new Map<unknown, { readonly spanId: string; readonly links: ReadonlyArray<string> }>()
        yield* Effect.gen(function*() {
          const job = Effect.andThen(Deferred.succeed(begun, undefined), Deferred.await(done))
          const leader = yield* Effect.forkChild(first.fanout(id, job))
          yield* Deferred.await(begun)
          yield* Effect.promise(() => client.hset(`${prefix}:flight:{${id}}:state`, "#new", "value"))
          const follower = yield* Effect.forkChild(second.fanout(id, Effect.die("It runs already")))
          yield* Effect.repeat(now.inspect(id, "flight"), { until: ({ followers }) => followers === 1 })
          yield* Deferred.succeed(done, "done")
          assert.deepStrictEqual([yield* Fiber.join(leader), yield* Fiber.join(follower)], ["done", "done"])
        }).pipe(TestEdition.traced(({ attributes, links, name, spanId }) => {
          if (name === "Dlock.fanout") spans.set(attributes.get("dlock.role"), { spanId, links })
        }))
        const leader = spans.get("leader")
        assert(leader !== undefined)
        assert.deepStrictEqual(spans.get("follower")?.links, isLinked ? [leader.spanId] : [])
      }
    }).pipe(Effect.scoped))

  it.live("The released version ignores a property next to the events of a message", () =>
    Effect.gen(function*() {
      const { client, now, prefix, then } = yield* both(release)
      const key = yield* newKey
      const holder = yield* Effect.forkChild(Effect.flip(then.withLock(Effect.never, key)))
      yield* Effect.repeat(now.inspect(key), { until: ({ used }) => used === 1 })
      const [lock, first] = yield* Effect.promise(() => client.hmget(`${prefix}:lock:{${key}}:fence`, "#", "#1"))
      const [token, [, fence, , , , inbox = ""] = []] = [lock?.split(" ").at(-1), first?.split(" ")]
      const message = { v: 1, events: [["asked", token, fence]], new: "value" }
      assert.strictEqual(yield* Effect.promise(() => client.publish(inbox, JSON.stringify(message))), 1)
      assert.deepInclude({ ...yield* Fiber.join(holder) }, { _tag: "LockLostError", reason: "Revoked" })
    }).pipe(Effect.scoped))
})

describe.each(releases)("`localErrors` next to processes of %s", (release) => {
  it.live("R75: The released version gets what it always got, and its failure leads to a private run", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both(release)
      for (const [error, expected] of [[new NotFound(), { _tag: "NotFound" }], [down, { reason: "Encode" }]] as const) {
        const { follower } = yield* failFor({ a: now, id: "id" }, error, Effect.flip(then.fanout("id", Effect.void)))
        assert.deepInclude<object>(yield* Fiber.join(follower), expected)
      }
      const own = Effect.flip(now.fanout("id", Effect.fail(down), local))
      const { follower } = yield* failFor({ a: now, id: "id" }, new NotFound(), own, (job) => then.fanout("id", job))
      assert.strictEqual(yield* Fiber.join(follower), down)
    }))
})

it.live("R75: With promises, 4.13 gets a copy of a local error, and its exception leads to a private run", () =>
  Effect.gen(function*() {
    const released: { readonly DlockPromise: typeof DlockPromise } = yield* Effect.promise(() =>
      import(indexOf("4.13.0").href)
    )
    const { now: operator, prefix } = yield* both("4.13.0")
    const open = ({ make }: typeof DlockPromise) =>
      Effect.acquireRelease(
        Effect.sync(() => make({ ...sharedRedis(), prefix })),
        (locks) => Effect.promise(locks.close)
      )
    const [now, then] = [[yield* open(DlockPromise), local], [yield* open(released.DlockPromise), {}]] as const
    for (
      const [[leader, leads], [follower, follows], expected] of [[now, then, "first"], [then, now, "own"]] as const
    ) {
      const job = manualJob()
      const led = rejectionOf(leader.fanout(expected, job.run, leads))
      yield* Effect.promise(() => job.started)
      const followed = rejectionOf(follower.fanout(expected, () => Promise.reject(new RangeError("own")), follows))
      yield* untilFollowers(operator, expected, 1)
      job.reject(new RangeError("first"))
      const [, error] = yield* Effect.promise(() => Promise.all([led, followed]))
      assert.deepStrictEqual([String(error), error instanceof RangeError], [
        `RangeError: ${expected}`,
        expected === "own"
      ])
    }
  }))
