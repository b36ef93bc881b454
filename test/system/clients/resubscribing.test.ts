/** Faults while the connections that the library or a driver opens make their handshake and subscribe again. */
import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { clientOf, nothingUnhandled, proxyTo, redis, test } from "../../support/faults.js"
import { until } from "../../support/until.js"
import { drivers } from "./drivers.js"

describe.each(drivers)("$name", ({ connect }) => {
  test("G17: A handshake or a subscription that is refused, cut or unanswered does not end the process", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const server = yield* redis
      const [proxy, admin] = [yield* proxyTo(server), yield* clientOf(server.url)]
      const dlock = yield* connect(proxy.url)
      const recovered = Effect.andThen(
        until(() => admin.pubsub("CHANNELS"), (channels) => channels.length === 1 && proxy.connections() >= 2),
        dlock.withLock(Effect.void, "k")
      )
      const untilRetried = Effect.suspend(() => {
        const before = proxy.totalConnections()
        proxy.killAll()
        return until(() => proxy.totalConnections() >= before + 4)
      })

      yield* Effect.promise(() => admin.acl("SETUSER", "default", "-subscribe"))
      proxy.killAll()
      yield* until(() => admin.acl("LOG"), (log) => JSON.stringify(log).includes("subscribe"))
      yield* Effect.promise(() => admin.acl("SETUSER", "default", "+subscribe"))
      yield* recovered

      const cut = proxy.cutAfter("subscribe", "mid-reply")
      proxy.killAll()
      yield* Effect.promise(() => cut)
      yield* recovered

      proxy.refuse()
      yield* untilRetried
      proxy.accept()
      yield* recovered

      proxy.stall()
      // Effect's service does not report a lost connection, so only a call makes the library open new ones.
      yield* Effect.forkChild(Effect.exit(dlock.inspect("k")))
      yield* untilRetried
      proxy.heal()
      yield* recovered
    }))
})
