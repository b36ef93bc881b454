/** One of three servers fails, while processes contend for everything that a quorum offers. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import {
  commandTimeout,
  is,
  redis,
  slack,
  soakMillis,
  test,
  ttl as shortTtl,
  workerOf
} from "../../../support/faults.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { keysInUse } from "../../../support/redisSpy.js"
import { until } from "../../../support/until.js"
import { monotonicMicros } from "../../../support/workers.js"
import { judge } from "../../soak/judge.js"
import type { Heard } from "../../soak/record.js"
import { answersOf, callsOf, turnsOf } from "../../soak/record.js"
import { ask } from "../topologies.js"

const processes = 4
const contenders = 8

/** Waits until each process has acquired a lock and a multi-lock, and received an outcome, once more. */
const untilServed = (heard: ReadonlyArray<Heard>) => {
  const since = monotonicMicros()
  return until(() =>
    heard.every((process) =>
      turnsOf(process).some(({ asked, entered }) => asked.what === "lock" && entered && entered.at > since) &&
      callsOf(process).some(({ enteredAt, told }) => told === "success" && enteredAt! > since) &&
      answersOf(process).some(({ to, told }) => told === "success" && to > since)
    )
  )
}

const trial = (fault?: (server: RedisServer) => Effect.Effect<unknown>) =>
  Effect.gen(function*() {
    const servers = yield* Effect.all([redis, redis, redis])
    // Without a fault, jobs outlast the judge's slack, so that any overlap shows. The longer ttl keeps a hiccup of the
    // machine from counting as a frozen server.
    const [ttl, jobMillis] = fault === undefined ? [4 * shortTtl, 400] : [shortTtl, 20]
    const settings = {
      ...{ url: servers[0].url, quorum: servers.map(({ url }) => url) },
      ...{ key: "all", ttl, commandTimeout, count: contenders, jobMillis },
      // With the longer ttl, a long hold takes 9 seconds, and three in a row would outlast the wait for the workers' end.
      ...(fault === undefined ? { longHoldsUntil: monotonicMicros() + 10_000_000 } : {})
    }
    const workers = yield* Effect.all(Array.from({ length: processes }, () => workerOf("quorum", settings)), {
      concurrency: processes
    })
    const heard = workers.map(({ messages }, i): Heard => ({
      ...{ name: `process ${i + 1}`, messages, stops: [], diedAt: undefined, closed: "success" }
    }))
    yield* untilServed(heard)
    const from = monotonicMicros()
    const injecting = yield* Effect.forkChild(fault?.(servers[0]) ?? Effect.void)
    yield* Effect.sleep(soakMillis(2))
    // Every process must also be served with the server in its current state.
    yield* untilServed(heard)
    yield* Fiber.interrupt(injecting)
    const healedAt = monotonicMicros()
    servers[0].thaw()
    yield* untilServed(heard)
    const ended = yield* Effect.forEach(workers, (worker, i) => {
      worker.send("stop")
      return Effect.promise(async () => ({ ...heard[i]!, closed: (await worker.next(is("closed"))).exit }))
    }, { concurrency: "unbounded" })
    // R42: the key that identifies the server stays.
    const isEmpty = (keys: ReadonlyArray<string>) => keys.every((key) => key === "dlock:server")
    for (const { url } of servers.slice(1)) {
      yield* until(() => keysInUse(url), isEmpty, 2 * ttl + commandTimeout + slack)
    }
    // R33: a leader does not wait for a failing server to confirm its finish, so others can still join the run there.
    const faults = fault === undefined ? [] : [{ kind: "failure", from, to: healedAt }]
    const { violations } = judge({
      ...{ processes: ended, faults, losses: [], healedAt, permits: 1, ttl, commandTimeout, left: [] },
      disagreements: faults.map(({ from, to }) => ({ from, to: to + 1_000 * (ttl + commandTimeout) }))
    })
    // A quorum has no semaphores.
    assert.deepStrictEqual(violations.filter((one) => !one.startsWith("no permit after the last fault")), [])
  })

const again = (millis: number, effect: Effect.Effect<unknown>) =>
  Effect.forever(Effect.andThen(effect, Effect.sleep(millis)))

describe("a quorum serves 32 contenders in 4 processes while one of its three servers", () => {
  const timeout = 180_000 + soakMillis(2)

  const faults: Readonly<Record<string, (server: RedisServer) => Effect.Effect<unknown>>> = {
    "is dead": (server) => Effect.promise(() => server.kill()),
    "is frozen": (server) => Effect.sync(() => server.freeze()),
    "freezes again and again, and comes back with what it knew": (server) =>
      again(
        400,
        Effect.andThen(
          Effect.andThen(Effect.sync(() => server.freeze()), Effect.sleep(600)),
          Effect.sync(() => server.thaw())
        )
      ),
    "is emptied again and again": (server) => again(700, ask(server, (client) => client.flushall())),
    "restarts again and again, without its data": (server) => again(700, Effect.promise(() => server.restart()))
  }

  test("is as healthy as the others", () => trial(), timeout)
  for (const [what, fault] of Object.entries(faults)) test(what, () => trial(fault), timeout)
})
