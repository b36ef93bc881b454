/** New callers must not keep a request going that its own caller has given up long ago. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { untilFollowers } from "../../support/processes.js"
import { until } from "../../support/until.js"
import { processes, worlds } from "./processes.js"

type Options = Pick<HttpFanout.Options<never>, "keep" | "maxRun" | "onBackendError">

const url = "https://shop.invalid/prices"

/** Each returns the status that the origin has chosen. */
const sides = {
  "a client": (options: Options, origin: Effect.Effect<number>) =>
    HttpClient.make((request) =>
      Effect.map(origin, (status) => HttpClientResponse.fromWeb(request, new Response(null, { status })))
    ).pipe(
      HttpFanout.client({ ...options, identity: "test" }),
      Effect.flatMap((client) => client.get(url)),
      Effect.map(({ status }) => status)
    ),
  "the middleware": (options: Options, origin: Effect.Effect<number>) =>
    Effect.map(origin, (status) => HttpServerResponse.empty({ status })).pipe(
      HttpFanout.middleware(options),
      Effect.provideService(HttpServerRequest.HttpServerRequest, HttpServerRequest.fromWeb(new Request(url))),
      Effect.map(({ status }) => status)
    )
}

const [slow, fresh] = [203, 200]

for (const [name, side] of Object.entries(sides)) {
  /** The first request waits for the gate, and a caller in another process has joined it. */
  const joined = (options: Options, ignoresInterruption = false) =>
    Effect.gen(function*() {
      const [{ seen, services }, gate] = [yield* processes(worlds[0]!, 2), yield* Latch.make()]
      yield* Effect.addFinalizer(() => gate.open)
      const state = { requests: 0, isCancelled: false }
      const held = Effect.onInterrupt(Effect.as(gate.await, slow), () => Effect.sync(() => state.isCancelled = true))
      const first = ignoresInterruption ? Effect.uninterruptible(held) : held
      const origin = Effect.suspend(() => ++state.requests === 1 ? first : Effect.succeed(fresh))
      const call: Effect.Effect<number, unknown, Dlock.Dlock> = side(options, origin)
      const ask = (process: number) => Effect.forkScoped(Effect.provideService(call, Dlock.Dlock, services[process]!))
      const sender = yield* ask(0)
      yield* until(() => state.requests === 1)
      const follower = yield* ask(1)
      yield* untilFollowers(services[0]!, seen.ids.find((id) => id.includes(" GET "))!, 1)
      return { ask, follower, gate, seen, sender, state }
    })

  /** Two processes whose requests all wait for their own gates. */
  const slowOrigin = (options: Options) =>
    Effect.gen(function*() {
      const { seen, services } = yield* processes(worlds[0]!, 2)
      const gates: Array<Latch.Latch> = []
      let ended = 0
      const origin = Effect.gen(function*() {
        const gate = yield* Latch.make()
        gates.push(gate)
        return yield* Effect.ensuring(Effect.as(gate.await, slow), Effect.sync(() => ended++))
      })
      const call: Effect.Effect<number, unknown, Dlock.Dlock> = side({ ...options, onBackendError: "fail" }, origin)
      const ask = (process: number) => Effect.forkScoped(Effect.provideService(call, Dlock.Dlock, services[process]!))
      /** The origin responds `millis` after the sender has given up. Without them, nobody follows. */
      return (leader: number, millis?: number) =>
        Effect.gen(function*() {
          yield* TestClock.adjust(1)
          const [before, sender] = [gates.length, yield* ask(leader)]
          yield* until(() => gates.length > before)
          if (millis === undefined) return yield* Effect.andThen(Fiber.interrupt(sender), until(() => ended > before))
          const follower = yield* ask(1 - leader)
          yield* untilFollowers(services[leader]!, seen.ids.find((id) => id.includes(" GET "))!, 1)
          yield* Effect.all([Fiber.interrupt(sender), TestClock.adjust(millis)])
          yield* gates[before]!.open
          return yield* Effect.match(Fiber.join(follower), {
            onSuccess: () => "served",
            onFailure: (error) => /\((.*) after its caller gave up/.exec(String(error))?.[1]
          })
        })
    })

  describe(name, () => {
    it.effect("A cancellation does not raise the limit of the next request", () =>
      Effect.gen(function*() {
        const request = yield* slowOrigin({ keep: "1 hour" })
        assert.deepStrictEqual(yield* Effect.all([request(0, 30_000), request(1, 30_000)]), ["30s", "30s"])
      }).pipe(TestEdition.silent))

    for (const options of [{}, { keep: "1 minute" }] as const) {
      it.effect(`With ${JSON.stringify(options)}, a request is cancelled 30 s after its sender gave up`, () =>
        Effect.gen(function*() {
          const { follower, sender, state } = yield* joined(options)
          yield* Effect.all([TestClock.adjust("10 seconds"), Fiber.interrupt(sender), TestClock.adjust(29_999)])
          assert.deepStrictEqual(state, { requests: 1, isCancelled: false })
          yield* TestClock.adjust(1)
          yield* until(() => state.isCancelled)
          assert.strictEqual(yield* Fiber.join(follower), fresh)
        }).pipe(TestEdition.silent))
    }

    it.effect("A request that ignores its interruption frees its url too, and the error names the limit", () =>
      Effect.gen(function*() {
        const { ask, follower, gate, sender } = yield* joined({ onBackendError: "fail" }, true)
        yield* Effect.all([Fiber.interrupt(sender), TestClock.adjust("31 seconds"), gate.open])
        assert.include(String(yield* Effect.flip(Fiber.join(follower))), "`maxRun` (30s after its caller gave up)")
        assert.strictEqual(yield* Fiber.join(yield* ask(0)), fresh)
      }).pipe(TestEdition.silent))

    it.effect("A request continues while its sender waits, whoever else gives up", () =>
      Effect.gen(function*() {
        const { ask, follower, gate, seen, sender } = yield* joined({})
        const other = yield* ask(0)
        yield* until(() => seen.ids.length === 3)
        yield* Effect.all([Fiber.interrupt(other), TestClock.adjust("1 minute"), gate.open])
        assert.deepStrictEqual(yield* Effect.forEach([sender, follower], Fiber.join), [slow, slow])
      }))

    it.effect("With its own `maxRun`, a request continues after its sender gave up", () =>
      Effect.gen(function*() {
        const { follower, gate, sender } = yield* joined({ maxRun: "2 minutes" })
        yield* Effect.all([Fiber.interrupt(sender), TestClock.adjust("1 minute"), gate.open])
        assert.strictEqual(yield* Fiber.join(follower), slow)
      }))

    it.effect("A sender that gives up late does not extend the layer's `maxRun`", () =>
      Effect.gen(function*() {
        const { follower, sender, state } = yield* joined({})
        yield* Effect.all([TestClock.adjust("290 seconds"), Fiber.interrupt(sender), TestClock.adjust("10 seconds")])
        yield* until(() => state.isCancelled)
        assert.strictEqual(yield* Fiber.join(follower), fresh)
      }).pipe(TestEdition.silent))
  })
}
