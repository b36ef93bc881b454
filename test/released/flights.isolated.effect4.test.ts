/** Processes of the previous release share flights and messages with present ones. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import type * as Present from "effect-dlock"
import { Dlock, Fencing } from "effect-dlock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { down, failFor, local, NotFound } from "../api/fanout/localErrors.suite.js"
import { makeJob } from "../api/fanout/sharing.suite.js"
import { proxyTo } from "../support/faults.js"
import { redisUrl, sharedRedis } from "../support/needs.js"
import { newKey, untilFollowers } from "../support/processes.js"
import { untilRechecked } from "../support/rechecks.js"
import { redis } from "../support/redisServer.js"
import { until } from "../support/until.js"
import { previousIndex } from "./previous.js"

const released: Pick<typeof Present, "Dlock" | "Fencing"> = await import(previousIndex().href)

const both = (url = redisUrl()) =>
  Effect.gen(function*() {
    const options = { ...sharedRedis(), url, prefix: randomUUID() }
    const open = Effect.sync(() => new Redis(options.url))
    return {
      prefix: options.prefix,
      client: yield* Effect.acquireRelease(open, (client) => Effect.sync(() => client.disconnect())),
      now: Context.get(yield* Layer.build(Dlock.layerRedis(options)), Dlock.Dlock),
      then: Context.get(yield* Layer.build(released.Dlock.layerRedis(options)), released.Dlock.Dlock)
    }
  })

describe("the cache next to processes of the previous release", () => {
  it.live("A call with a plain `keep` gets neither a cached failure nor a stale result, and replaces both", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both()
      const options = { keep: () => 10, stale: "1 hour" } as const
      yield* Effect.flip(now.fanout("failed", Effect.fail("not found"), { keep: () => "1 hour" }))
      yield* now.fanout("stale", Effect.succeed("old"), options)
      yield* Effect.sleep(20)
      for (const id of ["failed", "stale"]) {
        assert.strictEqual(yield* then.fanout(id, Effect.succeed("new"), { keep: "1 hour" }), "new")
        assert.strictEqual(yield* now.fanout(id, Effect.succeed("newer"), options), "new")
      }
    }))

  it.live("R89: A `forget` by the previous release ends rechecked hits, also under load", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const { now, then } = yield* both(url)
      let version = 0
      const read = now.fanout("id", Effect.sync(() => version), { keep: "1 hour" })
      yield* Effect.forkScoped(Effect.replicateEffect(Effect.forever(read), 8, { concurrency: "unbounded" }))
      while (version < 20) {
        yield* untilRechecked(url, read)
        version++
        yield* then.forget("id")
        assert.strictEqual(yield* read, version)
      }
    }))

  it.live("The previous release reads a defect that has a code", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both()
      const job = makeJob<number>()
      yield* Effect.forkChild(Effect.exit(now.fanout("id", job.effect)))
      yield* job.started
      const follower = yield* Effect.forkChild(Effect.catchDefect(then.fanout("id", Effect.void), Effect.succeed))
      yield* untilFollowers(now, "id", 1)
      yield* Deferred.die(job.outcome, Object.assign(new RangeError("outer"), { code: "E502" }))
      assert.strictEqual(String(yield* Fiber.join(follower)), "RangeError: outer")
    }))

  it.live("The previous release reads a failure that has a cause", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both()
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

it.live("Each version gets a date that the other has returned, as a follower and from the cache", () =>
  Effect.gen(function*() {
    const { now, then } = yield* both()
    const [at, keep] = [new Date(5), "1 hour"] as const
    for (const [leads, follows] of [[now, then], [then, now]] as const) {
      const [id, job] = [yield* newKey, makeJob<Date>()]
      yield* Effect.forkChild(leads.fanout(id, job.effect, { keep }))
      yield* job.started
      const follower = yield* Effect.forkChild(follows.fanout(id, job.mustNotRun, { keep }))
      yield* Effect.andThen(untilFollowers(now, id, 1), Deferred.succeed(job.outcome, at))
      assert.deepStrictEqual([yield* Fiber.join(follower), yield* follows.fanout(id, job.mustNotRun, { keep })], [
        at,
        at
      ])
    }
  }))

describe("fenced writes next to processes of the previous release", () => {
  it.live("Each version refuses a holder that the other has superseded, also with a `keyPrefix`", () =>
    Effect.gen(function*() {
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

describe("`forget` next to processes of the previous release", () => {
  it.live("`forget` deletes what processes of the previous release have cached, and what they would return", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both()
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

describe.concurrent("a repeated `forget` next to processes of the previous release", () => {
  const read = (dlock: Pick<Dlock.Service, "fanout">, id: string, result: string) =>
    dlock.fanout(id, Effect.succeed(result), { keep: "1 hour" })

  /** Replaces a cached result, by rejecting it. */
  const replace = (dlock: Pick<Dlock.Service, "fanout">, id: string, result: string) =>
    dlock.fanout(id, Effect.succeed(result), { keep: "1 hour", accept: () => false })

  it.live("R92: The previous release serves, replaces and forgets a result that has the start of its run", () =>
    Effect.gen(function*() {
      const { client, now, prefix, then } = yield* both()
      for (const id of ["replaced", "forgotten"]) {
        yield* read(now, id, "old")
        yield* until(() => client.hget(`${prefix}:flight:{${id}}:state`, "#began"))
        assert.strictEqual(yield* read(then, id, "other"), "old")
        if (id === "forgotten") yield* then.forget(id)
        assert.strictEqual(yield* (id === "forgotten" ? read : replace)(then, id, "new"), "new")
        assert.strictEqual(yield* read(now, id, "other"), "new")
      }
    }))

  it.live("G92, R92: It deletes their results from before the call, and spares later ones despite a leftover start", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const proxy = yield* proxyTo(server)
      const { client, now, prefix, then } = yield* both(server.url)
      const layer = Dlock.layerRedis({ ...sharedRedis(), url: proxy.url, prefix, commandTimeout: 1_000 })
      const scope = yield* Scope.fork(yield* Effect.scope, "sequential")
      const writer = Context.get(yield* Layer.buildWithScope(layer, scope), Dlock.Dlock)
      const fields = (id: string) => client.hmget(`${prefix}:flight:{${id}}:state`, "#kept", "#began")
      yield* read(then, "old", "old")
      yield* read(writer, "leftover", "old")
      yield* until(() => fields("leftover"), ([, began]) => began !== null)
      proxy.refuse()
      proxy.killAll()
      const ids = ["later", "leftover", "old"]
      yield* Effect.forEach(ids, (id) => Effect.flip(writer.forget(id)), { concurrency: "unbounded" })
      // R92 forgets the runs within a margin after the call.
      yield* Effect.sleep(500)
      yield* read(then, "later", "charged")
      yield* replace(then, "leftover", "charged")
      yield* until(() => fields("leftover"), ([kept, began]) => began?.startsWith(`${kept} `) === false)
      assert.strictEqual(yield* read(now, "old", "new"), "old")
      proxy.accept()
      yield* until(() => fields("old"), ([kept]) => kept === null)
      // Closing awaits the repeats that are left.
      yield* Scope.close(scope, Exit.void)
      assert.deepStrictEqual(yield* Effect.forEach(ids, (id) => read(then, id, "new")), ["charged", "charged", "new"])
    }))
})

describe("`cancel` next to processes of the previous release", () => {
  for (const leads of ["now", "then"] as const) {
    for (const cancels of ["now", "then"] as const) {
      const names = { now: "This release", then: "The previous release" }
      const whose = leads === cancels ? "its own" : "the other's"
      it.live(`G120: ${names[cancels]} cancels ${whose} job, with a caller in each version`, () =>
        Effect.gen(function*() {
          const versions = yield* both()
          const follows = leads === "now" ? versions.then : versions.now
          const keep = "1 hour"
          const job = makeJob<string>()
          const stopped = yield* Deferred.make<void>()
          const work = Effect.onInterrupt(job.effect, () => Deferred.succeed(stopped, undefined))
          const leader = yield* Effect.forkChild(Effect.flip(versions[leads].fanout("id", work, { keep })))
          yield* job.started
          const follower = yield* Effect.forkChild(Effect.flip(follows.fanout("id", job.mustNotRun, { keep })))
          yield* untilFollowers(versions.now, "id", 1)
          assert.isTrue(yield* versions[cancels].cancel("id"))
          assert.strictEqual((yield* Fiber.join(leader)).reason, "Cancelled")
          assert.strictEqual((yield* Fiber.join(follower)).reason, "Cancelled")
          yield* Deferred.await(stopped)
          assert.strictEqual(yield* follows.fanout("id", Effect.succeed("new"), { keep }), "new")
          assert.strictEqual(job.runs(), 1)
        }))
    }
  }

  it.live("R90: A dead leader without an inbox, which a cached result keeps in Redis, does not break `cancel`", () =>
    Effect.gen(function*() {
      const { client, now, prefix, then } = yield* both()
      const state = `${prefix}:flight:{id}:state`
      const keep = "1 hour"
      yield* then.fanout("id", Effect.succeed("cached"), { keep })
      yield* until(() => client.hget(state, "#kept"))
      yield* Effect.promise(() => client.hset(state, { "#leader": "dead", "#ends": 2, "#ttl": 1, dead: "l 1 1" }))
      yield* now.cancel("id")
      assert.strictEqual(yield* now.fanout("id", Effect.succeed("new"), { keep }), "cached")
      assert.strictEqual(yield* now.fanout("id", Effect.succeed("new")), "new")
    }))
})

describe("what a version after the previous release adds", () => {
  it.live("The previous release ignores a field of a flight's state, and each version links to the span of the other", () =>
    Effect.gen(function*() {
      const { client, now, prefix, then } = yield* both()
      for (const [first, second] of [[then, now], [now, then]] as const) {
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
        assert.deepStrictEqual(spans.get("follower")?.links, [leader.spanId])
      }
    }).pipe(Effect.scoped))

  it.live("The previous release ignores a property next to the events of a message", () =>
    Effect.gen(function*() {
      const { client, now, prefix, then } = yield* both()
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

describe("`localErrors` next to processes of the previous release", () => {
  it.live("R75: The previous release gets the usual error, and its failure leads to a private run", () =>
    Effect.gen(function*() {
      const { now, then } = yield* both()
      for (const [error, expected] of [[new NotFound(), { _tag: "NotFound" }], [down, { reason: "Encode" }]] as const) {
        const { follower } = yield* failFor({ a: now, id: "id" }, error, Effect.flip(then.fanout("id", Effect.void)))
        assert.deepInclude<object>(yield* Fiber.join(follower), expected)
      }
      const own = Effect.flip(now.fanout("id", Effect.fail(down), local))
      const { follower } = yield* failFor({ a: now, id: "id" }, new NotFound(), own, (job) => then.fanout("id", job))
      assert.strictEqual(yield* Fiber.join(follower), down)
    }))
})
