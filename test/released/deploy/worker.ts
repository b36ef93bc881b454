/**
 * One process of an application that is deployed while others work. It uses every kind of lock and flight until its
 * parent sends "stop", and reports each hold and each run of a job. `rolling.suite.ts` bundles it with the present library
 * and with the released one.
 */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type { Lock } from "../../../src/index.js"
import { Dlock, PubSubLayer, RedisLayer, Ticket } from "../../../src/index.js"
import type { LockEvent } from "../../support/history.js"
import { random } from "../../support/random.js"
import { monotonicMicros } from "../../support/workers.js"
import { limits } from "./limits.js"

const { other, url, version } = JSON.parse(process.argv[3] ?? "{}")

const send = (message: object): void => void process.send!(message)

const ttl = 3_000

let holds = 0

/** Holds `weight` units of the key for a few milliseconds. */
const use = (key: string, fence: number, weight = 1): Effect.Effect<void> =>
  Effect.suspend(() => {
    const hold = { key, fence, weight, token: `${++holds}`, process: `${process.pid}` }
    const stamp = (type: LockEvent["type"]) =>
      Effect.sync(() => send({ ...hold, type, at: monotonicMicros() } satisfies LockEvent))
    return Effect.acquireUseRelease(stamp("enter"), () => Effect.sleep(10 * random()), () => stamp("leave"))
  })

/** The pause before retrying a key that another process holds. */
const pause = () => Effect.sleep(20)

const useLock = ({ fencingToken, key }: Lock.Lock) => use(key, fencingToken)

/** The value names the process that ran the job. */
const job = (id: string) => Effect.as(use(id, 0), `${process.pid}`)

const got = (id: string, by: string): Effect.Effect<void> => Effect.sync(() => send({ type: "got", id, by }))

const handOver = (lock: Lock.Lock) =>
  Effect.gen(function*() {
    yield* useLock(lock)
    const { client } = yield* RedisLayer.Redis
    const pass = Effect.flatMap(lock.handOver, (ticket) => {
      const json = JSON.stringify(Schema.encodeSync(Ticket.Ticket)(ticket))
      return Effect.promise(() => client.set("ticket", json, "PX", ttl))
    })
    yield* Effect.uninterruptible(pass)
  })

const adopt = Effect.gen(function*() {
  const { client } = yield* RedisLayer.Redis
  const json = yield* Effect.promise(() => client.getdel("ticket"))
  if (json === null) return yield* pause()
  yield* useLock(yield* Dlock.adopt(Schema.decodeUnknownSync(Ticket.Ticket)(JSON.parse(json))))
}).pipe(Effect.scoped, Effect.catchTag("LockAcquisitionError", () => Effect.void))

const push = Effect.gen(function*() {
  const { complete } = yield* Dlock.push(
    "push",
    (exit: Exit.Exit<string, Dlock.BackendError | Dlock.FanoutError>) =>
      Exit.isSuccess(exit) ? got("push", exit.value) : Effect.void
  )
  yield* complete(Exit.succeed(yield* job("push")))
}).pipe(Effect.scoped, Effect.catchTag("LockAcquisitionError", pause))

/** Only processes of the other version end this hold, by a message. */
const holdUntilAsked = Dlock.withLock(() => Effect.never, `until ${other} asks`).pipe(
  Effect.catchTag("LockLostError", ({ reason }) => Effect.sync(() => send({ type: "asked", reason })))
)

const ask = Effect.gen(function*() {
  yield* Dlock.askRelease(`until ${version} asks`)
  yield* Effect.sleep(100)
  yield* Dlock.forceRelease(`until ${version} asks`)
  yield* Effect.sleep(100)
})

const both = ["one", "two"]

const everything = Effect.gen(function*() {
  const permits = yield* Dlock.semaphore("permits", { permits: limits.permits })
  const document = yield* Dlock.readWriteLock("document")
  const all: ReadonlyArray<Effect.Effect<unknown, unknown, Dlock.Dlock | RedisLayer.Redis>> = [
    Dlock.withLock(useLock, "lock"),
    Dlock.withLock(useLock, "one"),
    Dlock.withMulti(({ fencingTokens }) => Effect.forEach(fencingTokens, ([key, fence]) => use(key, fence)), both),
    permits.withPermits(1)(({ fencingToken }) => use("permits", fencingToken)),
    permits.withPermits(2)(({ fencingToken }) => use("permits", fencingToken, 2)),
    document.withRead(({ fencingToken }) => use("document", fencingToken)),
    document.withWrite(({ fencingToken }) => use("document", fencingToken, limits.document)),
    Effect.catchTag(Dlock.singleton("single", useLock, { hold: 50, wait: 0 }), "LockAcquisitionError", pause),
    Effect.scoped(Effect.flatMap(Dlock.lock("order"), handOver)),
    adopt,
    holdUntilAsked,
    ask,
    Effect.flatMap(Dlock.fanout("flight", job("flight")), (by) => got("flight", by)),
    Effect.flatMap(Dlock.fanout("kept", job("kept"), { keep: 50 }), (by) => Effect.andThen(got("kept", by), pause())),
    push
  ]
  return yield* Effect.forEach(all, (each) => Effect.forever(each), { concurrency: "unbounded", discard: true })
})

const main = Effect.gen(function*() {
  const running = yield* Effect.forkChild(everything)
  yield* Effect.sync(() => {
    process.once("message", () => void Effect.runFork(Fiber.interrupt(running)))
    send({ type: "ready" })
  })
  return yield* Fiber.await(running)
}).pipe(
  Effect.provide(
    Dlock.layerOptions({ ttl }).pipe(
      Layer.provideMerge(PubSubLayer.layer),
      Layer.provideMerge(RedisLayer.layer({ url }))
    )
  )
)

void Effect.runPromise(main).then((exit) => {
  // An exit without errors means that the parent's "stop" interrupted the process.
  send({ type: "closed", errors: Exit.isFailure(exit) ? Edition.errorsIn(exit.cause).map(String) : [] })
  process.disconnect?.()
})
