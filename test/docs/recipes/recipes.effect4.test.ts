/** The examples do what the manual says: on two hosts, in memory and on Redis. */
import { assert, describe } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Catalog, product, update } from "../../../examples/cache.js"
import { accept, complete } from "../../../examples/handOver.js"
import { layerConsumer } from "../../../examples/leader.js"
import { Printer } from "../../../examples/service.js"
import { geocode } from "../../../examples/upstream.js"
import { onPayment, Orders } from "../../../examples/webhook.js"
import type { World } from "../../support/processes.js"
import { memory, newKey, redis, untilWaiting } from "../../support/processes.js"
import { runForkedFibers } from "../../support/until.js"

const { forkChild, gen, provideService, sync } = Effect

/** Yields, so that other fibers can interleave. */
const pause = Effect.repeat(Effect.yieldNow, { times: 10 })

const recipes = (world: World) => {
  const { elapse, makeServer, name, test, ttlMillis } = world
  const isMemory = world === memory

  const twoHosts = gen(function*() {
    const start = yield* makeServer
    return [(yield* start).dlock, (yield* start).dlock] as const
  })

  /** Runs the effect that many times on each host, all at once. */
  const onAll = <A, E, R>(hosts: ReadonlyArray<Dlock.Service>, times: number, effect: Effect.Effect<A, E, R>) =>
    Effect.all(
      hosts.flatMap((host) => Array.from({ length: times }, () => provideService(effect, Dlock.Dlock, host))),
      { concurrency: "unbounded" }
    )

  describe(`recipes on ${name}`, () => {
    test("your own service: one host prints at a time", () =>
      gen(function*() {
        const printed: Array<string> = []
        const send = (page: string) => Effect.andThen(pause, sync(() => void printed.push(page)))
        const print = (page: string) => Effect.flatMap(Printer, ({ print }) => print([page, page, page]))
        yield* Effect.forEach(
          yield* twoHosts,
          (host, i) =>
            Effect.provide(print(`${i}`), Layer.fresh(Printer.layer(send))).pipe(provideService(Dlock.Dlock, host)),
          { concurrency: "unbounded" }
        )
        assert.include(["000111", "111000"], printed.join(""))
      }))

    test("leader: another host takes over when the work fails, and when the layer closes", () =>
      gen(function*() {
        const [a, b] = yield* twoHosts
        const key = yield* newKey
        const leaders: Array<string> = []
        const closed: Array<string> = []
        const start = (host: Dlock.Service, name: string) =>
          gen(function*() {
            const subscribe = gen(function*() {
              leaders.push(name)
              if (leaders.length === 1) yield* Effect.andThen(untilWaiting(b, key, 1), Effect.fail("no disk"))
              return { run: Effect.never, close: sync(() => void closed.push(name)) }
            })
            const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
            yield* Layer.buildWithScope(layerConsumer(key, subscribe), scope).pipe(provideService(Dlock.Dlock, host))
            return Scope.close(scope, Exit.void)
          })
        const untilLed = (count: number) => Effect.repeat(Effect.yieldNow, { until: () => leaders.length === count })
        yield* start(a, "a")
        yield* untilLed(1)
        const stop = yield* start(b, "b")
        yield* untilLed(2)
        if (isMemory) yield* elapse(0.6)
        else yield* start(a, "a")
        yield* untilWaiting(b, key, 1)
        yield* stop
        yield* untilLed(3)
        assert.deepStrictEqual(leaders, ["a", "b", "a"])
        assert.deepStrictEqual(closed, ["b"])
      }))

    test("cache: a product is loaded once for all, refreshed in the background, and new after an update", () =>
      gen(function*() {
        const [hosts, sku] = [yield* twoHosts, yield* newKey]
        let [loads, price] = [0, 1]
        const catalog = Catalog.of({
          load: (sku) => Effect.andThen(pause, Effect.as(sync(() => loads++), { sku, price })),
          save: (changed) => sync(() => void (price = changed.price))
        })
        const ask = provideService(Effect.map(product(sku), ({ price }) => price), Catalog, catalog)
        assert.deepStrictEqual(yield* onAll(hosts, 50, ask), Array.from({ length: 100 }, () => 1))
        yield* onAll(hosts, 1, ask)
        assert.strictEqual(loads, 1)
        yield* onAll([hosts[0]], 1, provideService(update({ sku, price: 2 }), Catalog, catalog))
        assert.deepStrictEqual([yield* onAll(hosts, 1, ask), loads], [[2, 2], 2])
        if (!isMemory) return
        price = 3
        yield* elapse(60_000 / ttlMillis + 0.1)
        assert.deepStrictEqual(yield* onAll(hosts, 1, ask), [2, 2])
        yield* runForkedFibers
        assert.deepStrictEqual([yield* onAll(hosts, 1, ask), loads], [[3, 3], 3])
      }))

    test("webhook: a redelivered event is handled only once, unless the first attempt failed", () =>
      gen(function*() {
        const hosts = yield* twoHosts
        const event = { id: yield* newKey, order: "7" }
        let paid = 0
        const markPaid = () => Effect.andThen(pause, sync(() => void paid++))
        const receive = provideService(onPayment(event), Orders, { markPaid })
        const failing = provideService(onPayment(event), Orders, { markPaid: () => Effect.die("no database") })
        yield* Effect.exit(onAll(hosts, 1, failing))
        yield* onAll(hosts, 5, receive)
        if (isMemory) yield* elapse(10 * 60_000 / ttlMillis)
        yield* onAll(hosts, 1, receive)
        assert.strictEqual(paid, 1)
      }))

    test("upstream: at most 10 requests start in a second, and at most 4 run", () =>
      gen(function*() {
        const startedAt = yield* Clock.currentTimeMillis
        let running = 0
        let most = 0
        const starts: Array<number> = []
        const request = gen(function*() {
          most = Math.max(most, ++running)
          starts.push((yield* Clock.currentTimeMillis) - startedAt)
          yield* Effect.sleep("1 second")
          running--
        })
        const requests = yield* forkChild(onAll(yield* twoHosts, 4, geocode(request)))
        yield* elapse(2_500 / ttlMillis)
        yield* Fiber.join(requests)
        assert.strictEqual(most, 4)
        starts.forEach((at, turn) => assert.isAtLeast(at, turn * 100))
      }))

    test("handing over: the worker gets the lock on the order before any other host", () =>
      gen(function*() {
        const [api, worker] = yield* twoHosts
        const order = yield* newKey
        const log: Array<string> = []
        const note = (text: string) => sync(() => void log.push(text))
        const reserve = Effect.andThen(note("reserved"), untilWaiting(api, `order:${order}`, 1))
        const accepting = yield* forkChild(provideService(accept(order, reserve), Dlock.Dlock, api))
        yield* Effect.repeat(Effect.yieldNow, { until: () => log.length === 1 })
        const other = yield* forkChild(worker.withLock(note("other"), `order:${order}`))
        const message = yield* Fiber.join(accepting)
        yield* provideService(complete(message, () => note("shipped")), Dlock.Dlock, worker)
        yield* Fiber.join(other)
        assert.deepStrictEqual(log, ["reserved", "shipped", "other"])
      }))
  })
}

for (const world of [memory, redis]) recipes(world)
