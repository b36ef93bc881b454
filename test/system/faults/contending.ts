/**
 * Worker roles that contend for locks and flights until the parent stops them. They send the judge every event, stamped
 * by the clock that all processes share. A worker reads the clock before it checks its lease, so a process that is
 * frozen between the two steps makes no false claim.
 */
import * as TestEdition from "#test-edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type { Lock } from "../../../src/index.js"
import { Dlock } from "../../../src/index.js"
import { random } from "../../support/random.js"
import { tagOf } from "../../support/services.js"
import { monotonicMicros } from "../../support/workers.js"

export interface ContenderOptions {
  readonly key: string
  /** The number of contenders in this process. */
  readonly count: number
  readonly ttl: number
  /** No long hold begins after this time of the shared clock. By default, any number of them can follow each other. */
  readonly longHoldsUntil?: number
  /** The share of turns that use no `guard`, so that only their scope can stop them. By default there are none. */
  readonly unguardedShare?: number
}

type HoldOptions = Pick<ContenderOptions, "ttl" | "longHoldsUntil" | "unguardedShare">

/** An event in one turn of a contender, sent at once because the process may die. `turn` is unique per process. */
export type TurnMessage =
  & { readonly turn: number; readonly at: number }
  & (
    | { readonly type: "asked"; readonly what: string; readonly isUnguarded: boolean }
    /** `until` is the end of the lease, as the process knows it. */
    | {
      readonly type: "entered"
      readonly fences: ReadonlyArray<readonly [key: string, fence: number]>
      readonly until: number
    }
    /** The lease now ends later than the last message reported. */
    | { readonly type: "renewed"; readonly until: number }
    /** Sent before the release, so the judge receives it even if the process is killed during the release. */
    | { readonly type: "leaving" }
    /**
     * `told` is how the turn ended. A lost lease counts as left when it expired, or when the holder was notified if
     * that was earlier.
     */
    | {
      readonly type: "left"
      readonly told: string
      readonly toldAt: number
      readonly writes: ReadonlyArray<number>
      /** How often unguarded work went on after its check had failed. */
      readonly stepsAfterLoss: number
    }
  )

/** One call on several keys. `enteredAt` is undefined if the call was interrupted before it acquired them. */
export interface CallMessage {
  readonly type: "settled"
  readonly keys: ReadonlyArray<string>
  readonly askedAt: number
  readonly enteredAt: number | undefined
  readonly leftAt: number | undefined
  readonly at: number
  /** The time of the interruption, if there was one. */
  readonly interruptedAt: number | undefined
  readonly told: string
}

const send = (message: object) => void process.send!(message)

/** Repeats the effect in `count` fibers until the parent sends "stop". Runs in progress finish first. */
const contend = <E, R>(count: number, effect: Effect.Effect<unknown, E, R>) =>
  Effect.suspend(() => {
    let stopped = false
    process.once("message", () => {
      stopped = true
    })
    const again = Effect.repeat(effect, { until: () => stopped })
    return Effect.forEach(Array.from({ length: count }), () => again, { concurrency: "unbounded", discard: true })
  })

const outcomeOf = <A, E extends { readonly _tag: string }>(exit: Exit.Exit<A, E>): string =>
  Exit.hasInterrupts(exit) ? "interrupted" : tagOf(exit)

const writeEveryMillis = 3

/** Mostly short; now and then so long that the lease has to be renewed. */
const holdMillis = ({ longHoldsUntil = Infinity, ttl }: HoldOptions): number =>
  monotonicMicros() < longHoldsUntil && random() < 0.02 ? 1.5 * ttl : 15 * random()

/** The pause after a failure, so that workers do not flood a Redis that refuses at once. */
const restMillis = 20

let turns = 0

/** Acquires a lease, and writes while the lease is valid. */
const turnOf = <L extends Lock.Lease, E extends { readonly _tag: string }, R>(
  what: string,
  holds: HoldOptions,
  take: Effect.Effect<L, E, R>,
  fencesOf: (lease: L) => ReadonlyArray<readonly [string, number]>
) =>
  Effect.suspend(() => {
    const turn = ++turns
    const writes: Array<number> = []
    let until = 0
    let untilTold = Infinity
    let lastAt = 0
    let stepsAfterLoss = 0
    const isUnguarded = random() < (holds.unguardedShare ?? 0)
    /** Unguarded work does not end itself when a check fails. */
    const step = <F>(checked: Effect.Effect<void, F>): Effect.Effect<void, F> =>
      isUnguarded
        ? Effect.catch(checked, () => Effect.map(Effect.sleep(writeEveryMillis), () => void stepsAfterLoss++))
        : checked
    send({ type: "asked", what, isUnguarded, turn, at: monotonicMicros() })
    return Effect.scoped(Effect.flatMap(take, (lease) => {
      /** Returns the current time, or fails if the lease is no longer valid. */
      const mark = Effect.suspend(() => {
        const at = monotonicMicros()
        return Effect.andThen(
          lease.check,
          Effect.map(lease.remaining, (remaining) => {
            until = at + 1000 * Duration.toMillis(remaining)
            lastAt = at
            if (until > untilTold + 50_000) send({ type: "renewed", turn, at, until: untilTold = until })
            return at
          })
        )
      })
      const write = Effect.map(mark, (at) => void writes.push(at))
      const enter = Effect.map(mark, (at) =>
        send({ type: "entered", turn, at, fences: fencesOf(lease), until: untilTold = until }))
      const end = monotonicMicros() + 1000 * holdMillis(holds)
      const work = Effect.repeat(Effect.andThen(step(write), Effect.sleep(writeEveryMillis)), {
        while: () =>
          monotonicMicros() < end
      })
      const leave = Effect.map(mark, (at) => send({ type: "leaving", turn, at }))
      const all = Effect.andThen(step(enter), Effect.andThen(work, step(leave)))
      return isUnguarded ? all : lease.guard(all)
    })).pipe(
      Effect.exit,
      Effect.flatMap((exit) => {
        // The cause of a scope that has stopped its work contains that interruption, besides the error.
        const told = isUnguarded ? tagOf(exit) : outcomeOf(exit)
        const toldAt = monotonicMicros()
        const at = told === "success" ? lastAt : Math.min(until, toldAt)
        send({ type: "left", turn, at, told, toldAt, writes, stepsAfterLoss })
        return told === "success" ? Effect.void : Effect.sleep(restMillis)
      })
    )
  })

/** Contends for the lock. */
export const takeLock = ({ count, key, ...holds }: ContenderOptions) =>
  contend(count, turnOf("lock", holds, Dlock.lock(key), (lock) => [[key, lock.fencingToken]]))

/** Contends for a permit. */
export const takePermits = ({ count, key, permits, ...holds }: ContenderOptions & { readonly permits: number }) =>
  Effect.flatMap(
    Dlock.semaphore(key, { permits }),
    (semaphore) => contend(count, turnOf("permit", holds, semaphore.take(), (lock) => [[key, lock.fencingToken]]))
  )

/** Contends for the lock with a `wait` so short that many grants cross a timeout (R74). It then queues again. */
const takeLockImpatiently = ({ count, key, ...holds }: ContenderOptions) => {
  const take = Effect.suspend(() => Dlock.lock(key, { wait: 1 + 60 * random() })).pipe(
    Effect.retry({ while: (error) => error._tag === "LockAcquisitionError" && error.reason === "Timeout" })
  )
  return contend(count, turnOf("lock", holds, take, (lock) => [[key, lock.fencingToken]]))
}

/** Picks `count` of the items, in random order. */
const sample = <A>(items: ReadonlyArray<A>, count: number): ReadonlyArray<A> =>
  items.map((item) => [random(), item] as const).sort(([a], [b]) => a - b).slice(0, count).map(([, item]) => item)

const sixKeys = (key: string) => Array.from({ length: 6 }, (_, i) => `${key}:${i}`)

/** Acquires 2 of 6 keys if both are free. */
export const tryKeys = ({ count, key, ...holds }: ContenderOptions) =>
  contend(
    count,
    Effect.suspend(() =>
      turnOf("multi", holds, Dlock.multi(sample(sixKeys(key), 2)), ({ fencingTokens }) => [...fencingTokens])
    )
  )

const interruptedShare = 0.3

/** Acquires 2 to 4 of 6 keys. Some calls are interrupted at a random point. */
export const takeKeys = ({ count, key }: ContenderOptions) =>
  Effect.flatMap(Dlock.Dlock, (dlock) => {
    const all = sixKeys(key)
    const call = Effect.gen(function*() {
      const keys = sample(all, 2 + Math.floor(3 * random()))
      let enteredAt: number | undefined
      let leftAt: number | undefined
      let interruptedAt: number | undefined
      const work = Effect.suspend(() => {
        enteredAt = monotonicMicros()
        return Effect.sleep(6 * random())
      }).pipe(Effect.ensuring(Effect.sync(() => {
        leftAt = monotonicMicros()
      })))
      const askedAt = monotonicMicros()
      const fiber = yield* Effect.forkChild(dlock.withMulti(work, keys))
      if (random() < interruptedShare) {
        // Most calls are interrupted early. Some already hold a few of their keys, or all of them.
        yield* Effect.sleep(200 * random() ** 4)
        interruptedAt = monotonicMicros()
        yield* TestEdition.interruptFork(fiber)
      }
      const told = outcomeOf(yield* Fiber.await(fiber))
      const message: CallMessage = {
        type: "settled",
        keys,
        askedAt,
        enteredAt,
        leftAt,
        at: monotonicMicros(),
        interruptedAt,
        told
      }
      send(message)
      if (told !== "success" && told !== "interrupted") yield* Effect.sleep(restMillis)
    })
    return contend(count, call)
  })

interface JobOptions {
  readonly jobMillis: number
  /** The sizes that results have in turn, in bytes. By default they are small. */
  readonly sizes?: ReadonlyArray<number>
}

/** A result follows from the name of its run, so that any process can check all its bytes. */
const resultOf = (name: string, sizes: ReadonlyArray<number>): string =>
  name.padEnd(sizes[Number(name.split("/")[1]) % sizes.length]!, ` ${name}`)

/** Calls `fanout` repeatedly. Each job reports its start and its end, and its result begins with its name. */
export const askOn = ({ count, jobMillis, key, sizes = [0] }: Pick<ContenderOptions, "count" | "key"> & JobOptions) => {
  let jobs = 0
  const job = Effect.suspend(() => {
    const name = `${process.pid}/${++jobs}`
    return Effect.acquireUseRelease(
      Effect.sync(() => send({ type: "began", at: monotonicMicros(), name })),
      () => Effect.as(Effect.sleep(jobMillis), resultOf(name, sizes)),
      () => Effect.sync(() => send({ type: "ended", at: monotonicMicros(), name }))
    )
  })
  const ask = Effect.suspend(() => {
    const askedAt = monotonicMicros()
    return Effect.flatMap(Effect.exit(Dlock.fanout(key, job)), (exit) => {
      const result = Exit.isSuccess(exit) ? exit.value : undefined
      const name = result?.split(" ", 1)[0]
      const told = name === undefined || result === resultOf(name, sizes) ? tagOf(exit) : `a damaged result of ${name}`
      send({ type: "answered", at: monotonicMicros(), askedAt, told, name })
      return told === "success" ? Effect.void : Effect.sleep(restMillis)
    })
  })
  return contend(count, ask)
}

/** A process that connects late to one server takes it for down, and may run a job that already runs there. */
const untilAllAnswer = Effect.repeat(Effect.delay(Effect.exit(Dlock.health), 10), {
  until: (health) => Exit.isSuccess(health) && health.value.servers.every(({ failure }) => failure === undefined)
})

/** Contends for everything that a quorum supports, once all its servers answer. */
export const contendOnQuorum = (
  { count, jobMillis, key, ...holds }: ContenderOptions & { readonly jobMillis: number }
) =>
  Effect.andThen(
    untilAllAnswer,
    Effect.all([
      takeLock({ key: `${key}:0`, count: count - 3, ...holds }),
      tryKeys({ key, count: 1, ...holds }),
      takeKeys({ key, count: 1, ...holds }),
      askOn({ key, count: 1, jobMillis })
    ], { concurrency: "unbounded", discard: true })
  )

/** Contends for locks, permits, multi-locks and flights at once. */
export const contendForAll = ({ key, ttl, unguardedShare = 0, ...rest }: ContenderOptions & JobOptions) =>
  Effect.all([
    takeLock({ key: `${key}:0`, count: 2, ttl, unguardedShare }),
    takeLock({ key: `${key}:lock`, count: 3, ttl, unguardedShare }),
    takeLockImpatiently({ key: `${key}:impatient`, count: 1, ttl, unguardedShare }),
    takePermits({ key, permits: 3, count: 3, ttl, unguardedShare }),
    tryKeys({ key, count: 1, ttl, unguardedShare }),
    takeKeys({ key, count: 2, ttl }),
    askOn({ key, ...rest })
  ], { concurrency: "unbounded", discard: true })
