/** Connections that fall silent again and again, on each driver. */
import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { atMost, proxyTo, redis, slack, test, timed } from "../../support/faults.js"
import { drivers } from "./drivers.js"

describe.concurrent.each(drivers)("$name", ({ connect, name }) => {
  test("G17: A silent connection is replaced after about a second, also during and after an outage", () =>
    Effect.gen(function*() {
      const proxy = yield* proxyTo(yield* redis)
      const dlock = yield* connect(proxy.url)
      const call = dlock.withLock(Effect.void, "k")
      yield* call
      proxy.stall()
      const during = yield* Effect.forkChild(call)
      // The first check begins during the outage, so its own connection is dead too.
      yield* Effect.sleep(1_500)
      proxy.heal({ leaveDead: true })
      const [, took] = yield* timed(Fiber.join(during))
      atMost(`${name}: a call after the end of an outage`, took, 1_000 + slack)
      for (let round = 0; round < 2; round++) {
        proxy.stall()
        proxy.heal({ leaveDead: true })
        const [, took] = yield* timed(call)
        atMost(`${name}: a call on a silent connection`, took, 1_500 + slack)
      }
    }))
})
