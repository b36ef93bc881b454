/** The server's wall clock steps while callers hold locks, wait for them and run flights. */
import { assert, describe } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { beforeEach } from "vitest"
import type { Lock } from "../../../src/index.js"
import type { Service } from "../../support/faults.js"
import {
  atMost,
  clientOf,
  is,
  nothingUnhandled,
  now,
  redisWith,
  serve,
  slack,
  soakMillis,
  tagOf,
  test,
  timed,
  ttl,
  untilEnough,
  untilWaiting,
  workerOf
} from "../../support/faults.js"
import { mayBeLost } from "../../support/mayBeLost.js"
import { needsLinux } from "../../support/needs.js"
import { random } from "../../support/random.js"
import { buildSteppedClock, steppedClock } from "../../support/steppedClock.js"
import { until } from "../../support/until.js"
import { monotonicMicros } from "../../support/workers.js"
import type { Verdict } from "../soak/judge.js"
import type { Loss, Turn } from "../soak/record.js"
import { answersOf, turnsOf } from "../soak/record.js"
import { heardOf, judged } from "./judged.js"

/** Long enough for a busy machine, but shorter than a clock step, so Redis refuses a command as late after a step. */
const commandTimeout = ttl

/** The next renewal notifies a holder or a leader that its lease has expired in Redis. */
const toldMillis = ttl / 3 + slack

/** The minimum number of acquisitions, and of flight outcomes, in each scenario. */
const enough = 100

const library = buildSteppedClock()

/** Whether a holder still relied on its lease after a clock step had ended it and the next renewal was due. */
const believesTooLong = (losses: ReadonlyArray<Loss>) => ({ entered, left }: Turn): boolean =>
  losses.some(({ from }) => entered && left && entered.at < from && left.at > from + 1_000 * toldMillis)

/** Starts a server whose clock can step, and processes that contend on it for every kind of lock and flight. */
const setup = Effect.gen(function*() {
  yield* nothingUnhandled
  const clock = yield* steppedClock(library)
  const server = yield* redisWith({ env: clock.env })
  const admin = yield* clientOf(server.url)
  const options = { url: server.url, key: "all", ttl, commandTimeout, count: 3, jobMillis: 30 }
  const [worker, service] = [workerOf("all", options), serve(server.url, { commandTimeout })]
  const [workers, services] = yield* Effect.all([
    Effect.all([worker, worker], { concurrency: 2 }),
    Effect.all([service, service, service], { concurrency: 3 })
  ], { concurrency: 2 })
  const losses: Array<Loss> = []

  /** Steps the clock. A step forward can end any lease that was granted before it. A step back ends none. */
  const setAhead = (millis: number, endsLeases = millis > clock.ahead()) =>
    Effect.promise(async () => {
      const fence = 1_000 * (Date.now() + millis)
      const from = monotonicMicros()
      clock.setAhead(millis)
      if (endsLeases) losses.push({ from, to: monotonicMicros(), fence })
      const [seconds] = await admin.time()
      assert.approximately(Number(seconds), (Date.now() + millis) / 1_000, 2, "the server has another clock")
    })

  /** Stops the contenders once they have done enough and each has acquired everything again. Judges the history. */
  const verdict = Effect.gen(function*() {
    const contention = { workers, nameOf: (i: number) => `worker ${i}`, url: server.url, commandTimeout, losses }
    yield* untilEnough(0, () => {
      const heard = heardOf(contention)
      const entered = heard.flatMap(turnsOf).filter(({ entered }) => entered !== undefined)
      const answered = heard.flatMap(answersOf).filter(({ told }) => told === "success")
      return entered.length > enough && answered.length > enough
    })
    const { found, processes } = yield* judged(contention)
    assert.deepStrictEqual(processes.flatMap((process) => turnsOf(process).filter(believesTooLong(losses))), [])
    return found
  })
  return { admin, server, services, setAhead, verdict }
})

type World = Effect.Success<typeof setup>

const assertEnoughWork = ({ counts }: Verdict) => {
  assert.isAbove(counts["acquisitions"]!, enough)
  assert.isAbove(counts["fanout answers"]!, enough)
}

/** Fails if the effect takes longer than ten ttls. */
const soon = <A, E, R>(what: string, effect: Effect.Effect<A, E, R>) =>
  Effect.timeoutOrElse(effect, { duration: 10 * ttl, orElse: () => Effect.fail(new Error(`waits too long ${what}`)) })

const ended = (exit: Exit.Exit<unknown, { readonly _tag: string }>): never => assert.fail(`ended with ${tagOf(exit)}`)

/** Waits for the lock, then holds it until the test releases it or the lock is lost. */
const standInLine = ({ dlock }: Pick<Service, "dlock">, key: string) =>
  Effect.gen(function*() {
    const inside = yield* Deferred.make<{ readonly lock: Lock.Lock; readonly at: number }>()
    const end = yield* Deferred.make<void>()
    let interruptedAt = NaN
    const interrupted = Effect.sync(() => {
      interruptedAt = now()
    })
    const fiber = yield* Effect.forkScoped(Effect.exit(dlock.withLock((lock) =>
      Effect.suspend(() => Deferred.succeed(inside, { lock, at: now() })).pipe(
        Effect.andThen(Deferred.await(end)),
        Effect.onInterrupt(() => interrupted)
      ), key)))
    return {
      entered: soon(`to hold ${key}`, Effect.raceFirst(Deferred.await(inside), Effect.map(Fiber.join(fiber), ended))),
      isInside: Deferred.isDone(inside),
      leave: Effect.andThen(
        Deferred.succeed(end, void 0),
        soon(`to leave ${key}`, Effect.map(Fiber.join(fiber), tagOf))
      ),
      /** The time at which the holder was interrupted, and the tag of its error. */
      lost: soon(
        `for the loss of ${key}`,
        Effect.map(Fiber.join(fiber), (exit) => ({ at: interruptedAt, told: tagOf(exit) }))
      )
    }
  })

interface Run {
  readonly by: number
  readonly from: number
  to: number
  hasValue: boolean
}

/** A flight that each of the services has one caller in, and whose job runs until it is told to end. */
const flightOf = ({ admin, services }: World, id: string) =>
  Effect.gen(function*() {
    const runs: Array<Run> = []
    const end = yield* Deferred.make<void>()
    const job = (by: number) =>
      Effect.acquireUseRelease(
        Effect.sync(() => {
          const run: Run = { by, from: now(), to: Infinity, hasValue: false }
          runs.push(run)
          return run
        }),
        () => Effect.as(Deferred.await(end), by),
        (run, exit) =>
          Effect.sync(() => {
            run.to = now()
            run.hasValue = Exit.isSuccess(exit)
          })
      )
    const callers = yield* Effect.forEach(services, ({ dlock }, by) =>
      Effect.tap(
        Effect.forkScoped(Effect.exit(dlock.fanout(id, job(by)))),
        // The callers start one after the other, so the first one leads.
        by === 0 ? until(() => runs.length) : Effect.void
      ))
    /** Ends the job, and returns the value that each caller received. */
    const values = Effect.andThen(
      Deferred.succeed(end, void 0),
      soon(
        `for the outcome of ${id}`,
        Effect.forEach(callers, (caller) =>
          Effect.map(Fiber.join(caller), Exit.match({ onSuccess: (value) => value, onFailure: () => -1 })))
      )
    )
    const followers = () =>
      admin.zcard(`dlock:flight:{${id}}:followers`)
    const haveAllJoined = until(followers, (count) => count === services.length - 1)
    yield* haveAllJoined
    return { runs, haveAllJoined, values }
  })

/** Asserts that the step ends the lease: the holder is notified, and the waiter acquires the lock. */
const isOverBy = (
  scenario: string,
  step: Effect.Effect<void>,
  holder: Effect.Success<ReturnType<typeof standInLine>>,
  waiter: Effect.Success<ReturnType<typeof standInLine>>
) =>
  Effect.gen(function*() {
    const { lock } = yield* holder.entered
    const steppedAt = now()
    yield* step
    const [lost, next] = yield* Effect.all([holder.lost, waiter.entered], { concurrency: 2 })
    assert.strictEqual(lost.told, "LockLostError")
    atMost(`clock, ${scenario}: a holder is told`, lost.at - steppedAt, toldMillis)
    atMost(`clock, ${scenario}: the next is in`, next.at - steppedAt, toldMillis)
    assert.isAbove(next.lock.fencingToken, lock.fencingToken)
  })

/** Asserts that the step also ends the flight: its job stops, one new job runs, and all callers get its value. */
const isFlownAgain = (
  scenario: string,
  steppedAt: number,
  { haveAllJoined, runs, values }: Effect.Success<ReturnType<typeof flightOf>>
) =>
  Effect.gen(function*() {
    yield* until(() => runs.length === 2 && runs[0]!.to < Infinity)
    yield* haveAllJoined
    atMost(`clock, ${scenario}: all are in the next flight`, now() - steppedAt, 2 * toldMillis)
    const [first, second] = runs
    atMost(`clock, ${scenario}: a job is stopped`, first!.to - steppedAt, toldMillis)
    atMost(`clock, ${scenario}: the next job runs`, second!.from - steppedAt, toldMillis)
    const [all, took] = yield* timed(values)
    assert.deepStrictEqual(all, all.map(() => second!.by))
    atMost(`clock, ${scenario}: all have the value`, took, slack)
    assert.lengthOf(runs, 2)
  })

describe("the server's clock", () => {
  beforeEach((context) => {
    needsLinux(context, "LD_PRELOAD")
  })

  test(
    "G81: Holders and leaders learn of their loss at the next renewal when the server's clock jumps past the ttl",
    () =>
      Effect.gen(function*() {
        const world = yield* setup
        const { server, services, setAhead, verdict } = world
        const idle = yield* serve(server.url, { commandTimeout })
        yield* Effect.scoped(idle.dlock.once("late"))
        let holder = yield* standInLine(services[0], "k")
        yield* holder.entered
        let waiter = yield* standInLine(services[1], "k")
        let ahead = 0
        // After the second step, Redis still stores the expired leases.
        for (const [round, step] of [2, 1.2, 2].entries()) {
          yield* untilWaiting(idle.dlock, "k", 1)
          const flight = yield* flightOf(world, `flight ${round}`)
          // At different times since the last renewal.
          yield* Effect.sleep(ttl / 3 + (round + 1) * ttl / 9)
          const steppedAt = now()
          yield* isOverBy("ahead", setAhead(ahead += step * ttl), holder, waiter)
          yield* isFlownAgain("ahead", steppedAt, flight)
          // The idle process has an outdated estimate of the clock, so its command could be refused as a late copy.
          const [[, value], took] = yield* timed(Effect.all([
            Effect.scoped(idle.dlock.once("late")),
            idle.dlock.fanout(`late ${round}`, Effect.succeed("value"))
          ], { concurrency: 2 }))
          assert.strictEqual(value, "value")
          atMost("clock, ahead: a first command", took, slack)
          ;[holder, waiter] = [waiter, yield* standInLine(services[round % 2]!, "k")]
        }
        assert.strictEqual(yield* holder.leave, "success")
        yield* waiter.entered
        assert.strictEqual(yield* waiter.leave, "success")
        assertEnoughWork(yield* verdict)
      }),
    60_000
  )

  test(
    "G82: No lease expires when the server's clock steps back 30 s, and all expire when it is corrected",
    () =>
      Effect.gen(function*() {
        const world = yield* setup
        const { server, services, setAhead, verdict } = world
        const [first, second] = services
        const victim = yield* workerOf("hold", { url: server.url, key: "dead" })
        yield* Effect.promise(() => victim.next(is("held")))
        const holder = yield* standInLine(first, "k")
        const { lock } = yield* holder.entered
        const waiter = yield* standInLine(second, "k")
        const flight = yield* flightOf(world, "flight")
        yield* untilWaiting(first.dlock, "k", 1)
        yield* setAhead(-30_000)
        yield* Effect.promise(() => victim.kill())
        const heir = yield* standInLine(first, "dead")
        // Every lease from before the step is renewed several times.
        yield* Effect.sleep(1.5 * ttl)
        yield* lock.check
        atMost("clock, back: remaining", Duration.toMillis(yield* lock.remaining), ttl)
        assert.isFalse(yield* waiter.isInside)
        yield* untilWaiting(first.dlock, "k", 1)
        assert.lengthOf(flight.runs, 1)
        assert.deepStrictEqual(yield* flight.values, [0, 0, 0])
        assert.lengthOf(flight.runs, 1)
        assert.strictEqual(yield* holder.leave, "success")
        const [next, took] = yield* timed(waiter.entered)
        atMost("clock, back: the next is in", took, slack)
        assert.isAbove(next.lock.fencingToken, lock.fencingToken)
        // This waiter and this flight start after the step, and still exist when the clock is corrected.
        const last = yield* standInLine(first, "k")
        const other = yield* flightOf(world, "flight")
        yield* untilWaiting(first.dlock, "k", 1)
        yield* Effect.sleep(ttl / 2)
        assert.isFalse(yield* heir.isInside)
        const rightAt = now()
        yield* isOverBy("set right", setAhead(0), waiter, last)
        yield* isFlownAgain("set right", rightAt, other)
        const inherited = yield* heir.entered
        atMost("clock, set right: the heir of the dead is in", inherited.at - rightAt, toldMillis)
        assert.strictEqual(yield* heir.leave, "success")
        assert.strictEqual(yield* last.leave, "success")
        assertEnoughWork(yield* verdict)
      }),
    60_000
  )

  test(
    "G82: Frequent small steps of the server's clock cause no loss and no overlap, and fences still grow",
    () =>
      Effect.gen(function*() {
        const world = yield* setup
        const { services, setAhead, verdict } = world
        const holder = yield* standInLine(services[0], "k")
        const { lock } = yield* holder.entered
        const waiter = yield* standInLine(services[1], "k")
        const flight = yield* flightOf(world, "flight")
        const endsAt = performance.now() + soakMillis(2.5)
        while (performance.now() < endsAt) {
          // The steps are too small to end a lease, which is renewed every third of its ttl.
          yield* setAhead((random() - 0.5) * ttl / 5, false)
          yield* Effect.sleep(20 + 60 * random())
        }
        assert.deepStrictEqual(yield* flight.values, [0, 0, 0])
        assert.lengthOf(flight.runs, 1)
        assert.strictEqual(yield* holder.leave, "success")
        const [next, took] = yield* timed(waiter.entered)
        atMost("clock, small steps: the next is in", took, slack)
        assert.isAbove(next.lock.fencingToken, lock.fencingToken)
        assert.strictEqual(yield* waiter.leave, "success")
        const found = yield* verdict
        assertEnoughWork(found)
        for (const tag of ["LockLostError", "BackendError", "FanoutError"]) {
          assert.strictEqual(found.counts[`told ${tag}`], 0, tag)
        }
      }),
    60_000
  )

  test("A process whose machine and clock were suspended learns from Redis that its leases have expired", () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const clock = yield* steppedClock(library)
      const server = yield* redisWith({ env: clock.env })
      const { dlock } = yield* serve(server.url, { ttl: 6_000, commandTimeout: 3_000 })
      const [lock, extended, released] = yield* Effect.all(
        ["check", "extend", "release"].map((key) => mayBeLost(dlock.once(key)))
      )
      const [ends, runs] = yield* Effect.all([Deferred.make<void>(), Deferred.make<void>()])
      const job = dlock.withLock(Effect.andThen(Deferred.succeed(runs, undefined), Deferred.await(ends)), "withLock")
      const finished = yield* Effect.forkChild(job)
      yield* Deferred.await(runs)
      // For the process no time has passed.
      clock.setAhead(60_000)
      yield* lock!.check
      yield* Deferred.succeed(ends, undefined)
      for (const call of [extended!.extend(), released!.release, Fiber.join(finished), lock!.lost]) {
        assert.deepInclude({ ...(yield* Effect.flip(call)) }, { _tag: "LockLostError", reason: "Superseded" })
      }
      assert.strictEqual((yield* Effect.flip(lock!.check)).reason, "Superseded")
    }))
})
