/** Redis replies with an error. The caller gets the message of Redis, and nothing is left behind. */
import * as TestEdition from "#test-edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type { Redis as Client } from "ioredis"
import type { BackendError } from "../../../src/DlockError.js"
import type { Service } from "../../support/faults.js"
import {
  atMost,
  clientOf,
  commandTimeout,
  nothingUnhandled,
  now,
  proxyTo,
  redis,
  serve,
  settles,
  slack,
  test,
  timed,
  ttl,
  untilOnlyFences,
  untilWaiting
} from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import { allKeys } from "../../support/redisSpy.js"
import { until } from "../../support/until.js"

interface Refusal {
  readonly name: string
  readonly words: string
  readonly reason: BackendError["reason"]
  /** Causes the refusal, on a server that has been used and has all scripts. */
  readonly make: (admin: Client) => Promise<unknown>
  readonly end: (admin: Client) => Promise<unknown>
}

/** R40: after these refusals, a call reconnects and looks for a primary until its time is up. */
const looksElsewhere = ({ words }: Refusal): boolean => words === "READONLY" || words === "MASTERDOWN"
const patienceUnder = (refusal: Refusal): number => slack + (looksElsewhere(refusal) ? commandTimeout : 0)
const pauseAfter = (refusal: Refusal): number => looksElsewhere(refusal) ? 1_250 + slack : 0

/** A refusal by a replica ends with its promotion, whose grace would hide how soon calls resume. */
const noGrace = { graceAfterRestart: 0 }

const user = (...rules: ReadonlyArray<string>) => (admin: Client) => admin.acl("SETUSER", "default", ...rules)

const refusals: ReadonlyArray<Refusal> = [
  ...["fence", "order"].map((part) => ({
    name: `a key of another type (${part})`,
    words: "WRONGTYPE",
    reason: "Refused" as const,
    make: (admin: Client) => admin.lpush(`dlock:lock:{k}:${part}`, "foreign"),
    end: (admin: Client) => admin.del(`dlock:lock:{k}:${part}`)
  })),
  {
    name: "a full memory",
    words: "OOM",
    reason: "RefusedForNow",
    make: (admin) => admin.config("SET", "maxmemory", "1"),
    end: (admin) => admin.config("SET", "maxmemory", "0")
  },
  {
    name: "a replica",
    words: "READONLY",
    reason: "RefusedForNow",
    make: (admin) => admin.replicaof("127.0.0.1", 1),
    end: (admin) => admin.replicaof("NO", "ONE")
  },
  {
    name: "an ACL that forbids scripts",
    words: "NOPERM",
    reason: "Refused",
    make: user("-evalsha", "-eval"),
    end: user("+@all")
  },
  {
    name: "an ACL that forbids the keys",
    words: "NOPERM",
    reason: "Refused",
    make: user("resetkeys", "~foreign:*"),
    end: user("~*")
  }
]

/** Asserts that `once`, `lock` and `lock` with `wait` all fail with the refusal. */
const isRefused = ({ dlock }: Service, refusal: Refusal) =>
  Effect.gen(function*() {
    const { reason, words } = refusal
    for (const call of [dlock.once("k"), dlock.lock("k"), dlock.lock("k", { wait: 1_000 })]) {
      const [error, took] = yield* timed(Effect.flip(Effect.scoped(call)))
      atMost(`${words}: refused`, took, patienceUnder(refusal))
      assert.strictEqual(error._tag, "BackendError")
      if (error._tag !== "BackendError") return
      assert.strictEqual(error.reason, reason)
      // The next connection reports that its server is a replica.
      assert.match(error.message, looksElsewhere(refusal) ? /READONLY|MASTERDOWN/ : new RegExp(words))
    }
  })

describe.concurrent.each(refusals)("$name", (refusal) => {
  const { end, make, words } = refusal

  test("G22, G53: A refused call fails with a BackendError that quotes Redis, and changes no key", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { url } = yield* redis
      const admin = yield* clientOf(url)
      const service = yield* serve(url, noGrace)
      yield* Effect.scoped(service.dlock.lock("k"))
      yield* Effect.promise(() => admin.flushall())
      yield* Effect.promise(() => make(admin))
      const before = yield* Effect.promise(() => allKeys(url))
      yield* isRefused(service, refusal)
      assert.deepStrictEqual(yield* Effect.promise(() => allKeys(url)), before)
      yield* Effect.promise(() => end(admin))
      const again = Effect.retry(Effect.scoped(service.dlock.once("k")), { while: () => looksElsewhere(refusal) })
      const how = yield* settles(`once after ${words}`, pauseAfter(refusal) + slack, again)
      assert.strictEqual(how, "success")
    }))

  test("A release settles in time while Redis refuses commands, and the lock is free afterwards", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { url } = yield* redis
      const admin = yield* clientOf(url)
      const { dlock } = yield* serve(url, noGrace)
      yield* Effect.scoped(dlock.lock("k"))
      yield* Effect.promise(() => admin.flushall())
      const lock = yield* dlock.once("other", { ttl: longTtl })
      yield* Effect.promise(() => make(admin))
      yield* Effect.exit(lock.extend())
      yield* settles(`release under ${words}`, patienceUnder(refusal), lock.release)
      yield* Effect.promise(() => end(admin))
      // A release that failed is retried until it succeeds.
      const free = Effect.retry(Effect.scoped(dlock.lock("other")), { while: () => looksElsewhere(refusal) })
      const limit = pauseAfter(refusal) + 500
      assert.strictEqual(yield* settles(`lock after a release under ${words}`, limit, free), "success")
    }))
})

const final = refusals.filter((refusal) => !looksElsewhere(refusal))

describe.concurrent.each(final)("$name, after a lost reply", ({ make, words }) => {
  // Eight calls make a batch.
  for (const calls of [1, 8]) {
    test(`G55: A refusal of the second copy does not hide that the first has run, in a group of ${calls}`, () =>
      Effect.gen(function*() {
        const server = yield* redis
        const [admin, proxy] = [yield* clientOf(server.url), yield* proxyTo(server)]
        const observer = yield* serve(server.url)
        const { dlock } = yield* serve(proxy.url, { ttl: 30_000, commandTimeout: 10_000 })
        const keys = [...Array.from({ length: calls - 1 }, (_, i) => `other ${i}`), "k"]
        // The first call waits for the checks of the connection.
        yield* Effect.scoped(dlock.once("k"))
        proxy.stallDown()
        const results = yield* Effect.forkChild(
          Effect.forEach(keys, (key) => Effect.exit(Effect.scoped(dlock.once(key))), { concurrency: "unbounded" })
        )
        yield* until(() => Effect.runPromise(observer.dlock.inspect("k")), ({ holders }) => holders.length === 1)
        // Otherwise Redis would know the token, and some of these refusals spare it.
        yield* Effect.promise(() => admin.flushall().then(() => make(admin)))
        proxy.killAll()
        proxy.heal()
        const error = yield* Effect.flip((yield* Fiber.join(results)).at(-1)!)
        assert.include(error.message, words)
        assert.deepInclude({ ...error }, { outcome: "Unknown" })
      }))
  }
})

/** One process holds the lock and another waits for it. Then Redis starts to refuse. */
const heldUnder = ({ make }: Refusal, leaseMillis = ttl) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const { url } = yield* redis
    const admin = yield* clientOf(url)
    const [holder, other] = [yield* serve(url, noGrace), yield* serve(url, noGrace)]
    const lock = yield* holder.dlock.once("k", { ttl: leaseMillis })
    const waiter = yield* Effect.forkChild(other.dlock.lock("k", { ttl: 10_000 }))
    yield* untilWaiting(holder.dlock, "k", 1)
    const from = now()
    yield* Effect.promise(() => make(admin))
    return { admin, lock, waiter, from }
  })

const lasting = refusals.filter(({ words }) => words === "READONLY" || words === "NOPERM")

describe.concurrent.each(lasting)("$name, while a lock is held", (refusal) => {
  const { end, words } = refusal

  test("G2: A holder loses its lock in time during a long refusal, and the waiter acquires it soon afterwards", () =>
    Effect.gen(function*() {
      const { admin, from, lock, waiter } = yield* heldUnder(refusal)
      const error = yield* Effect.flip(lock.lost)
      atMost(`${words}: the holder is told`, now() - from, ttl)
      assert.strictEqual(error.reason, "Unreachable")
      yield* Effect.sleep(ttl / 3)
      yield* Effect.promise(() => end(admin))
      const [next, took] = yield* timed(Fiber.join(waiter))
      atMost(`${words}: the waiter has it after the end`, took, 1_000 + slack)
      assert.isAbove(next.fencingToken, lock.fencingToken)
    }))

  test("A holder keeps its lock through a refusal that is shorter than its lease, and hands it over at once", () =>
    Effect.gen(function*() {
      // The second half of the lease must cover the pause before a reconnect.
      const lease = 3 * ttl
      const { admin, from, lock, waiter } = yield* heldUnder(refusal, lease)
      yield* Effect.sleep(lease / 2)
      yield* Effect.promise(() => end(admin))
      yield* Effect.sleep(lease + slack - (now() - from))
      yield* lock.check
      const [, took] = yield* timed(Effect.andThen(lock.release, Fiber.join(waiter)))
      atMost(`${words}: hand-over after the end`, took, slack)
    }))
})

test("A Redis that is out of memory still renews a lease, releases it, and grants it to an existing waiter", () =>
  Effect.gen(function*() {
    const { lock, waiter } = yield* heldUnder(refusals.find(({ words }) => words === "OOM")!)
    yield* Effect.sleep(2 * ttl)
    yield* lock.check
    const [next, took] = yield* timed(Effect.andThen(lock.release, Fiber.join(waiter)))
    atMost("OOM: hand-over", took, slack)
    yield* Effect.sleep(ttl)
    yield* next.check
  }))

test("A command that an ACL forbids in mid-script leaves the outcome unknown, and the lock is freed in time", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const { url } = yield* redis
    const admin = yield* clientOf(url)
    const { dlock } = yield* serve(url, { ttl: longTtl })
    yield* Effect.scoped(dlock.lock("k"))
    yield* Effect.promise(() => user("-hset")(admin))
    const error = yield* Effect.flip(Effect.scoped(dlock.once("k")))
    assert.strictEqual(error._tag, "BackendError")
    if (error._tag !== "BackendError") return
    assert.include(error.message, "command")
    // The script had written before it came to the command that is refused.
    assert.strictEqual(error.outcome, "Unknown")
    yield* Effect.promise(() => user("+@all")(admin))
    assert.strictEqual(yield* settles("once after that", ttl + slack, Effect.scoped(dlock.lock("k"))), "success")
    yield* untilOnlyFences(url, ttl + slack)
  }))

/** Temporary states in which a server refuses calls. They end by themselves. */
const passing: ReadonlyArray<Refusal> = [
  ...refusals.filter(({ reason }) => reason === "RefusedForNow"),
  {
    name: "a primary without its replicas",
    words: "NOREPLICAS",
    reason: "RefusedForNow",
    make: (admin) => admin.config("SET", "min-replicas-to-write", "1"),
    end: (admin) => admin.config("SET", "min-replicas-to-write", "0")
  },
  {
    name: "a replica that has lost its primary",
    words: "MASTERDOWN",
    reason: "RefusedForNow",
    make: async (admin) => {
      await admin.config("SET", "replica-serve-stale-data", "no")
      await admin.replicaof("127.0.0.1", 1)
    },
    end: (admin) => admin.replicaof("NO", "ONE")
  },
  {
    name: "a slow script of somebody else",
    words: "BUSY",
    reason: "RefusedForNow",
    make: async (admin) => {
      await admin.config("SET", "busy-reply-threshold", "1")
      const blocked = admin.duplicate()
      blocked.eval("while true do end", 0).catch(() => blocked.disconnect())
      await until(() => admin.get("any").then(() => false, () => true)).pipe(Effect.runPromise)
    },
    end: (admin) => admin.script("KILL")
  }
]

describe.concurrent.each(passing)("$name", (refusal) => {
  test("G53: A temporary refusal is RefusedForNow, and a singleton keeps trying until it has passed", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { url } = yield* redis
      const admin = yield* clientOf(url)
      const service = yield* serve(url)
      yield* Effect.scoped(service.dlock.once("k"))
      yield* Effect.promise(() => refusal.make(admin))
      yield* isRefused(service, refusal)
      const ran: Array<string> = []
      // The retry policy from docs/errors.md.
      const retrying = yield* Effect.forkChild(
        service.dlock.withLock(Effect.void, "other").pipe(
          Effect.retry({
            schedule: Schedule.exponential("200 millis").pipe(
              Schedule.jittered,
              Schedule.upTo({ duration: "1 minute" })
            ),
            while: (error) => error._tag === "BackendError" && error.reason !== "Refused"
          })
        )
      )
      const standing = yield* Effect.forkChild(
        service.dlock.singleton("k", Effect.sync(() => ran.push("singleton")))
      )
      // Several attempts are refused meanwhile.
      yield* Effect.sleep(ttl)
      assert.deepStrictEqual(ran, [])
      assert.isTrue(Option.isNone(yield* TestEdition.poll(standing)))
      yield* Effect.promise(() => refusal.end(admin))
      yield* Fiber.join(standing)
      assert.deepStrictEqual(ran, ["singleton"])
      yield* Fiber.join(retrying)
    }))
})

test("A singleton without the required permissions fails at once, with the message of Redis", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const admin = yield* clientOf(url)
    const { dlock } = yield* serve(url)
    yield* Effect.promise(() => user("-evalsha", "-eval")(admin))
    const error = yield* Effect.flip(dlock.singleton("k", Effect.never))
    assert.deepInclude({ ...error }, { _tag: "BackendError", reason: "Refused", outcome: "NotApplied" })
    assert.include(error.message, "NOPERM")
  }))

test("SCRIPT FLUSH at every hand-over changes nothing", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const { url } = yield* redis
    const admin = yield* clientOf(url)
    const services = [yield* serve(url), yield* serve(url)]
    let inside = 0
    const body = Effect.gen(function*() {
      assert.strictEqual(++inside, 1)
      yield* Effect.promise(() => admin.script("FLUSH"))
      inside--
    })
    const all = Effect.forEach(Array.from({ length: 20 }, (_, i) => services[i % 2]!), ({ dlock }) =>
      dlock.withLock(body, "k"), { concurrency: "unbounded" })
    atMost("SCRIPT FLUSH at every hand-over: 20 hand-overs", (yield* timed(all))[1], ttl)
    yield* untilOnlyFences(url, slack)
  }))
