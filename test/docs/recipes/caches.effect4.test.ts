/** The recipes that cache a result meet a source that hangs, a deploy and a rejected token, on two hosts. */
import { assert, describe } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Catalog, product } from "../../../examples/cache.js"
import { forgetPages, page } from "../../../examples/cacheGroup.js"
import { accessToken, OAuth, RefreshFailed } from "../../../examples/oauthToken.js"
import { onPayment, Orders } from "../../../examples/webhook.js"
import { makeJob } from "../../api/fanout/sharing.suite.js"
import type { World } from "../../support/processes.js"
import { memory, newKey, redis, untilFollowers, untilFound } from "../../support/processes.js"
import { until } from "../../support/until.js"

const { forkChild, gen, provideService, succeed, suspend, sync } = Effect

/** A database, and a provider that accepts each refresh token once. `before` runs before it looks at a request. */
const makeProvider = (before: (request: number) => Effect.Effect<void, RefreshFailed> = () => Effect.void) => {
  const state = { requests: 0, issued: 0, saved: "0", answered: 0 }
  const oauth = OAuth.of({
    grantOf: succeed,
    loadRefreshToken: () => sync(() => state.saved),
    saveRefreshToken: (_, token) => sync(() => void (state.saved = token)),
    exchange: (token) =>
      gen(function*() {
        yield* before(++state.requests)
        state.answered++
        if (token !== `${state.issued}`) return yield* new RefreshFailed({ reason: "invalid_grant" })
        const issued = `${++state.issued}`
        return { accessToken: issued, refreshToken: issued, expiresInSeconds: 3_600 }
      })
  })
  return { oauth, state }
}

const assertOverran = (error: Error) => {
  assert.instanceOf(error, Dlock.FanoutError)
  assert.propertyVal(error, "reason", "Interrupted")
  assert.include(error.message, "maxRun")
}

const caches = (world: World) => {
  const { elapse, makeServer, name, test, ttlMillis } = world
  const seconds = (count: number) => elapse(count * 1_000 / ttlMillis)

  const twoHosts = gen(function*() {
    const start = yield* makeServer
    const [a, b] = [(yield* start).dlock, (yield* start).dlock]
    const onBoth = <A, E>(effect: Effect.Effect<A, E, Dlock.Dlock>) =>
      Effect.forEach([a, b], (host) => provideService(effect, Dlock.Dlock, host), { concurrency: 2 })
    const untilEnded = (id: string) =>
      untilFound(Effect.orDie(a.inspect(id, "flight")), ({ leader }) => leader === undefined)
    return { a, b, onBoth, untilEnded }
  })

  describe.concurrent(`cached recipes on ${name}`, () => {
    for (const isInterruptible of [true, false]) {
      test(`cache: a load that hangs${isInterruptible ? "" : " uninterruptibly"} is given up while callers keep coming`, () =>
        gen(function*() {
          const [{ onBoth }, sku] = [yield* twoHosts, yield* newKey]
          const hung = makeJob<never>()
          yield* Effect.addFinalizer(() => Deferred.interrupt(hung.outcome))
          const hang = isInterruptible ? hung.effect : Effect.uninterruptible(hung.effect)
          let loads = 0
          const load = () => suspend(() => ++loads === 1 ? hang : succeed({ sku, price: 1 }))
          const ask = provideService(product(sku), Catalog, { load, save: () => Effect.void })
          const callers = yield* forkChild(onBoth(Effect.retry(ask, { times: 10 })))
          yield* hung.started
          yield* seconds(11)
          assert.deepStrictEqual(yield* Fiber.join(callers), [{ sku, price: 1 }, { sku, price: 1 }])
          assert.deepStrictEqual([loads, hung.interrupted()], [2, isInterruptible ? 1 : 0])
        }))
    }

    test("cache: after a deploy that adds a field, one load replaces the product, and both versions read it", () =>
      gen(function*() {
        const [{ a, onBoth, untilEnded }, sku] = [yield* twoHosts, yield* newKey]
        const previous = a.fanout(`product:${sku}`, succeed({ sku }), { keep: "1 minute", stale: "1 hour" })
        yield* Effect.andThen(previous, untilEnded(`product:${sku}`))
        let loads = 0
        const load = () => sync(() => ({ sku, price: ++loads }))
        const ask = provideService(product(sku), Catalog, { load, save: () => Effect.void })
        assert.deepStrictEqual(yield* onBoth(ask), [{ sku, price: 1 }, { sku, price: 1 }])
        assert.deepStrictEqual<unknown>([yield* previous, loads], [{ sku, price: 1 }, 1])
      }))

    test("group: one forget renews all pages of a site on both hosts, and none of another site", () =>
      gen(function*() {
        const [{ a, onBoth }, site, other] = [yield* twoHosts, yield* newKey, yield* newKey]
        let renders = 0
        const render = sync(() => `${++renders}`)
        const ask = onBoth(Effect.all([page(site, "/a", render), page(site, "/b", render), page(other, "/a", render)]))
        assert.deepStrictEqual(yield* ask, [["1", "2", "3"], ["1", "2", "3"]])
        yield* provideService(forgetPages(site), Dlock.Dlock, a)
        assert.deepStrictEqual(yield* ask, [["4", "5", "3"], ["4", "5", "3"]])
      }))

    test("OAuth: an exchange that hangs fails its callers, and its late end does not replace the next token", () =>
      gen(function*() {
        const [{ a, onBoth }, account] = [yield* twoHosts, yield* newKey]
        const hung = makeJob<void>()
        const resume = Deferred.succeed(hung.outcome, undefined)
        yield* Effect.addFinalizer(() => resume)
        const { oauth, state } = makeProvider((request) => request === 1 ? hung.effect : Effect.void)
        const ask = provideService(accessToken(account), OAuth, oauth)
        const callers = yield* forkChild(onBoth(Effect.flip(ask)))
        yield* untilFollowers(a, `oauth:${account}`, 1)
        yield* seconds(30)
        for (const error of yield* Fiber.join(callers)) assertOverran(error)
        assert.deepStrictEqual(yield* onBoth(ask), ["1", "1"])
        yield* resume
        yield* until(() => state.answered === 2)
        assert.deepStrictEqual([yield* onBoth(ask), state.requests, state.saved], [["1", "1"], 2, "1"])
      }))

    test("OAuth: after a deploy that changes the shape of the token, one exchange replaces it", () =>
      gen(function*() {
        const [{ a, onBoth, untilEnded }, account] = [yield* twoHosts, yield* newKey]
        yield* a.fanout(`oauth:${account}`, succeed("a bare token"), { keep: "1 hour" })
        yield* untilEnded(`oauth:${account}`)
        const { oauth, state } = makeProvider()
        assert.deepStrictEqual(yield* onBoth(provideService(accessToken(account), OAuth, oauth)), ["1", "1"])
        assert.strictEqual(state.requests, 1)
      }))

    test("OAuth: a rejected token stays while the provider is down, and is then replaced once", () =>
      gen(function*() {
        const [{ b, onBoth, untilEnded }, account] = [yield* twoHosts, yield* newKey]
        let isDown = false
        const { oauth, state } = makeProvider(() => isDown ? new RefreshFailed({ reason: "503" }) : Effect.void)
        const ask = (rejected?: string) => provideService(accessToken(account, rejected), OAuth, oauth)
        assert.deepStrictEqual(yield* onBoth(ask()), ["1", "1"])
        isDown = true
        assert.instanceOf(yield* Effect.flip(provideService(ask("1"), Dlock.Dlock, b)), RefreshFailed)
        yield* untilEnded(`oauth:${account}`)
        assert.deepStrictEqual(yield* onBoth(ask()), ["1", "1"])
        isDown = false
        for (const rejected of ["1", "1", undefined]) assert.deepStrictEqual(yield* onBoth(ask(rejected)), ["2", "2"])
        assert.strictEqual(state.requests, 3)
      }))

    // A minute is too long to wait for on a real clock.
    if (world !== memory) return

    test("webhook: a handler that hangs is given up, and the next delivery is handled", () =>
      gen(function*() {
        const [{ a, onBoth }, id] = [yield* twoHosts, yield* newKey]
        let attempts = 0
        const markPaid = () => suspend(() => ++attempts === 1 ? Effect.never : Effect.void)
        const receive = provideService(onPayment({ id, order: "7" }), Orders, { markPaid })
        const deliveries = yield* forkChild(onBoth(Effect.flip(receive)))
        yield* untilFollowers(a, `payment-event:${id}`, 1)
        yield* seconds(60)
        for (const error of yield* Fiber.join(deliveries)) assertOverran(error)
        yield* onBoth(receive)
        assert.strictEqual(attempts, 2)
      }))
  })
}

for (const world of [memory, redis]) caches(world)
