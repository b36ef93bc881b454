/** `graceAfterRestart` protects holders from a server that restarts and forgets their locks. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { beforeEach } from "vitest"
import { Dlock, RedisLayer } from "../../../src/index.js"
import type { ServiceOptions } from "../../support/faults.js"
import { atMost, nothingUnhandled, proxyTo, redis, redisWith, serve, slack, test, timed } from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { needsLinux } from "../../support/needs.js"
import { serveCold, untilConnected } from "../../support/services.js"
import { buildSteppedClock, steppedClock } from "../../support/steppedClock.js"
import { until } from "../../support/until.js"

const ttl = 3_000
const grace = 3_500

/** This is not about a server that answers late. */
const commandTimeout = 2_000

/** Retries a call while the server is not up yet. */
const retry = {
  times: 1_000,
  while: ({ _tag, reason }: { readonly _tag: string; readonly reason?: string }) =>
    _tag === "BackendError" && reason !== "RefusedForNow"
}

const inGrace = { _tag: "BackendError", reason: "RefusedForNow" } as const

/** One process holds `k` through a proxy. The other one connects to the server directly. */
const setup = (options: ServiceOptions = {}) =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    const proxy = yield* proxyTo(server)
    const settings = { commandTimeout, ...options }
    const [a, b] = [yield* serve(proxy.url, settings), yield* serve(server.url, settings)]
    // A server that has just started also counts as restarted.
    return { server, proxy, a, b, held: yield* mayBeLost(a.dlock.lock("k", { ttl })) }
  })

describe.concurrent("a server that restarts empty while a holder keeps working unaware", () => {
  test("G73, R42: With graceAfterRestart, an emptied server grants the lock only after the old lease expires", () =>
    Effect.gen(function*() {
      const { b, held, proxy, server } = yield* setup({ graceAfterRestart: grace })
      yield* held.extend()
      proxy.stall()
      yield* Effect.promise(() => server.restart())
      yield* held.check
      const refusal = yield* Effect.flip(Effect.retry(b.dlock.lock("k", { wait: 100 }), retry))
      assert.deepInclude({ ...refusal }, inGrace)
      const [next, took] = yield* timed(b.dlock.lock("k"))
      atMost("graceAfterRestart: the next holder", took, grace + slack)
      assert.strictEqual((yield* Effect.flip(held.check)).reason, "Unreachable")
      assert.isAbove(next.fencingToken, held.fencingToken)
    }))

  test("G73: With `graceAfterRestart: 0`, an emptied server grants the lock while the first holder still holds it", () =>
    Effect.gen(function*() {
      const { b, held, proxy, server } = yield* setup({ graceAfterRestart: 0 })
      yield* held.extend()
      proxy.stall()
      yield* Effect.promise(() => server.restart())
      const next = yield* Effect.retry(b.dlock.lock("k"), retry)
      yield* Effect.andThen(held.check, next.check)
    }))
})

describe.concurrent("a server that restarts with its data, with graceAfterRestart", () => {
  test("A server that restarts with its data renews known leases, and grants no new ones during the grace", () =>
    Effect.gen(function*() {
      const { b, held, server } = yield* setup({ graceAfterRestart: grace })
      yield* Effect.promise(() => server.restart({ keepData: true }))
      yield* until(() => Effect.runPromise(b.dlock.health))
      const refusal = yield* Effect.flip(Effect.retry(b.dlock.lock("other", { wait: 100 }), retry))
      assert.deepInclude({ ...refusal }, inGrace)
      const [, took] = yield* timed(b.dlock.lock("other"))
      atMost("graceAfterRestart: a free lock", took, grace + slack)
      yield* held.extend()
      yield* Effect.scoped(b.dlock.once("another"))
    }))
})

const library = buildSteppedClock()

const hour = 3_600_000

describe.concurrent("a server whose wall clock steps, with graceAfterRestart", () => {
  beforeEach((context) => {
    needsLinux(context, "LD_PRELOAD")
  })

  const setup = Effect.gen(function*() {
    yield* nothingUnhandled
    const clock = yield* steppedClock(library)
    return { clock, server: yield* redisWith({ env: clock.env }) }
  })

  test("R42: The grace lasts in full when a server starts an hour behind and its clock is then corrected", () =>
    Effect.gen(function*() {
      const { clock, server } = yield* setup
      clock.setAhead(-hour)
      const startedAt = performance.now()
      yield* Effect.promise(() => server.restart())
      clock.setAhead(0)
      const { dlock } = yield* serve(server.url, { commandTimeout, graceAfterRestart: grace })
      yield* dlock.lock("k")
      assert.isAtLeast(performance.now() - startedAt, grace)
    }))

  for (const [way, ahead] of [["forward", -hour], ["back", hour]] as const) {
    test(`R42: A quorum grants a lock after its whole grace, though its clocks went ${way} by an hour`, () =>
      Effect.gen(function*() {
        const clock = yield* steppedClock(library)
        clock.setAhead(ahead)
        const startedAt = performance.now()
        const servers = yield* Effect.replicateEffect(redisWith({ env: clock.env }), 3, { concurrency: 3 })
        clock.setAhead(0)
        const layer = Dlock.layerQuorum(servers.map(({ url }) => RedisLayer.layer({ url })), { ttl })
        yield* Effect.provide(Dlock.withLock(Effect.void, "k", { wait: 5 * ttl }), layer)
        assert.isAtLeast(performance.now() - startedAt, ttl)
      }))
  }

  test("A server grants locks after its grace even if its clock went back by an hour", () =>
    Effect.gen(function*() {
      const { clock, server } = yield* setup
      clock.setAhead(hour)
      yield* Effect.promise(() => server.restart())
      const { dlock } = yield* serve(server.url, { commandTimeout, graceAfterRestart: grace })
      clock.setAhead(0)
      const [, took] = yield* timed(Effect.scoped(dlock.lock("k")))
      atMost("graceAfterRestart, clock an hour back: a free lock", took, 1.01 * grace + slack)
      yield* dlock.once("k")
    }))
})

describe.concurrent("the job of a singleton that does not wait, with graceAfterRestart", () => {
  const jobs = (url: string) =>
    Effect.gen(function*() {
      const hosts = [1, 2, 3].map(() => serve(url, { commandTimeout, graceAfterRestart: grace }))
      const services = yield* Effect.all(hosts, { concurrency: 3 })
      const ran = yield* Effect.forEach(
        services,
        ({ dlock }) => Effect.option(dlock.singleton("nightly", Effect.succeed("ran"), { wait: 0, hold: "1 minute" })),
        { concurrency: 3 }
      )
      assert.strictEqual(ran.filter(Option.isSome).length, 1)
    })

  test("A singleton that does not wait runs on exactly one host right after a restart of Redis", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      yield* Effect.promise(() => server.restart())
      yield* jobs(server.url)
    }))

  test("R42: A singleton that does not wait runs on exactly one host long after a restart that no process saw", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      yield* Effect.sleep(grace + 1_000)
      yield* jobs(server.url)
    }))
})

test("A call that does not wait gets a free lock on a long-running server that no process has watched", () =>
  Effect.gen(function*() {
    yield* nothingUnhandled
    const server = yield* redis
    yield* Effect.sleep(grace + 1_000)
    // `serve` would make the first call itself.
    const start = Effect.tap(
      serveCold(server.url, { commandTimeout, graceAfterRestart: grace }),
      ({ commands, messages }) => untilConnected(commands, messages)
    )
    const first = yield* start
    const [, took] = yield* timed(first.dlock.once("a"))
    atMost("graceAfterRestart: the first call on a server that no process has watched", took, 1.01 * grace + slack)
    const second = yield* start
    const [, next] = yield* timed(second.dlock.once("b"))
    atMost("graceAfterRestart: the first call of the next process", next, slack)
  }))
