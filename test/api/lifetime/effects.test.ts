/**
 * Random Effect programs meet a loss, an outage, `askRelease`, an interruption or the closing of their layer. A rival
 * queues for each lock that they take, and no work under that lock may run once the rival has had it, except as
 * docs/guarantees.md says.
 */
import * as Edition from "#edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Dlock } from "../../../src/index.js"
import type { Lease } from "../../../src/Lock.js"
import * as FastCheck from "../../support/fastCheck.js"
import { commandTimeout, search, ttl, World } from "./search.js"

const lockForms = ["withLock", "withMulti", "guard", "singleton"] as const
const wrappers = [
  ...lockForms,
  ...["withLock", "scopedLock", "scoped", "poller", "poller", "timeout", "race", "all", "stream", "ignore"],
  ...["forkChild", "forkAndJoin", "forkScoped", "forkDetach", "slowFinalizer", "uninterruptible"]
] as const

/** A number is work of that many milliseconds. */
type Step = number | { readonly in: typeof wrappers[number]; readonly steps: ReadonlyArray<Step> }

const stepsOf = (depth: number): FastCheck.Arbitrary<ReadonlyArray<Step>> => {
  const work = FastCheck.constantFrom<Step>(20_000, 2_500, 300)
  if (depth === 0) return FastCheck.tuple(work)
  const arbitrary = FastCheck.record({ in: FastCheck.constantFrom(...wrappers), steps: stepsOf(depth - 1) })
  const step = FastCheck.oneof({ withCrossShrink: true }, work, { arbitrary, weight: 4 })
  return FastCheck.array(step, { minLength: 1, maxLength: 2 })
}

const cases = FastCheck.record({
  program: FastCheck.record({ in: FastCheck.constantFrom(...lockForms), steps: stepsOf(3) }),
  events: FastCheck.array(
    FastCheck.record({
      is: FastCheck.constantFrom(...["outage", "askRelease", "forceRelease", "interruption", "closing"] as const),
      at: FastCheck.nat(6_000),
      lock: FastCheck.nat(3)
    }),
    { minLength: 1, maxLength: 3 }
  )
})

interface Interval {
  readonly from: number
  to: number
}

/** One run of a body under a lock. */
interface Hold {
  readonly key: string
  /** When the rival got the key, and whether a fault can have ended the lease by then. */
  taken?: { readonly at: number; readonly mayBeLost: boolean }
  /** Whether the body was told to stop before it ended. */
  wasTold?: boolean
  readonly work: Array<Interval & { readonly tie: Tie }>
  /** The slow finalizers and the uninterruptible code in it. */
  readonly stubborn: Array<Interval>
}

/** `body`: Effect ends this code with the body. `fork`: it is a child fiber, which survives a release. */
type Tie = "body" | "fork"

interface Under {
  readonly hold: Hold
  readonly tie: Tie
  /** Whether the code runs in the body's own fiber. */
  readonly isOwnFiber: boolean
}

/** Where a step runs. Detached fibers and those of an outer scope are under no lock. */
interface Place {
  readonly under: ReadonlyArray<Under>
  /** The locks that its scope is under. */
  readonly scope: ReadonlyArray<Under>
  readonly isStubborn: boolean
}

type Program = Effect.Effect<unknown, unknown, Scope.Scope>

class Play {
  readonly holds: Array<Hold> = []
  readonly forced = new Set<string>()
  hadOutage = false
  closingSince = Infinity
  calls = 0
  private keys = 0

  constructor(readonly world: World, readonly dlock: Dlock.Service, readonly rival: Dlock.Service) {}

  compile(step: Step, place: Place): Program {
    if (typeof step === "number") return this.work(step, place)
    const body = (changes?: Partial<Place>): Program =>
      Effect.forEach(step.steps, (inner) => {
        const there = { ...place, ...changes }
        // Uninterruptible code also goes on while it waits for a lock.
        return there.isStubborn ? this.record(there, this.compile(inner, there)) : this.compile(inner, there)
      })
    const inFiber = (under = place.under) => under.map((one) => ({ ...one, isOwnFiber: false }))
    const forked = inFiber(place.under.map((one) => one.isOwnFiber ? { ...one, tie: "fork" } : one))
    // On Effect 3, the forks of a worker belong to the fiber around it, so a worker counts as that fiber.
    const worker = body()
    // Effect 3 runs a race in forks, and does not wait for them when it is interrupted.
    const racing = process.env["EFFECT"] === "3" ? { ...place, under: forked } : place
    switch (step.in) {
      case "scoped":
        return Effect.scoped(body({ scope: place.under }))
      case "poller":
        return Effect.scoped(Effect.andThen(Effect.forkScoped(this.work(30_000, place)), body({ scope: place.under })))
      case "scopedLock":
        return Effect.scoped(Effect.andThen(this.call((key) => this.dlock.lock(key)), body({ scope: place.under })))
      case "timeout":
        return Effect.timeoutOption(body(racing), 4_000)
      case "race":
        return Effect.raceFirst(body(racing), this.work(9_000, racing))
      case "all":
        return Effect.all([worker, worker], { concurrency: 2 })
      case "stream": {
        const each = Effect.scoped(body({ scope: place.under }))
        return Stream.runDrain(Stream.mapEffect(Stream.make(1, 2), () => each, { concurrency: 2 }))
      }
      case "ignore":
        return Effect.ignore(body())
      case "forkChild":
        return Effect.forkChild(body({ under: forked }))
      case "forkAndJoin":
        return Effect.flatMap(Effect.forkChild(body({ under: forked })), Fiber.join)
      case "forkScoped":
        return Effect.forkScoped(body({ under: inFiber(place.scope) }))
      case "forkDetach":
        return Effect.forkDetach(Effect.scoped(body({ under: [], scope: [] })))
      case "slowFinalizer":
        return Effect.ensuring(body(), Effect.orDie(this.work(1_500, { ...place, isStubborn: true })))
      case "uninterruptible":
        return Effect.uninterruptible(body({ isStubborn: true }))
      default:
        return this.locked(
          step.in,
          (hold) => body({ under: [...place.under, { hold, tie: "body", isOwnFiber: true }] })
        )
    }
  }

  private locked(form: typeof lockForms[number], bodyOf: (hold: Hold) => Program): Program {
    const { dlock } = this
    return this.call((key) => {
      const body = (lock: Lease) =>
        Effect.suspend(() => {
          const hold = this.challenge(key)
          const noteEnd = Effect.map(Effect.exit(lock.check), (exit) => hold.wasTold = Exit.isFailure(exit))
          return Effect.ensuring(bodyOf(hold), noteEnd)
        })
      return {
        withLock: dlock.withLock(body, key),
        withMulti: dlock.withMulti(body, [key, `${key}+`]),
        guard: Effect.scopedWith((scope) =>
          Effect.flatMap(Scope.provide(dlock.lock(key), scope), (lock) => lock.guard(body(lock)))
        ),
        singleton: dlock.singleton(key, body)
      }[form]
    })
  }

  private challenge(key: string): Hold {
    const hold: Hold = { key, work: [], stubborn: [] }
    this.holds.push(hold)
    const take = Effect.sync(() => {
      // A lease is renewed after a third of its ttl, and its holder allows for some clock drift.
      const mayHaveRunOut = this.world.now >= this.closingSince + 0.6 * ttl
      hold.taken = { at: this.world.now, mayBeLost: this.hadOutage || this.forced.has(key) || mayHaveRunOut }
    })
    // An event can hit the rival instead.
    this.world.fork(Effect.retry(this.rival.withLock(take, key), { while: () => hold.taken === undefined }))
    return hold
  }

  private call(make: (key: string) => Program): Program {
    return Effect.acquireUseRelease(
      Effect.sync(() => (this.calls++, `key ${++this.keys}`)),
      make,
      () => Effect.sync(() => this.calls--)
    )
  }

  private work(millis: number, place: Place): Program {
    return this.record(place, Effect.sleep(millis))
  }

  private record({ isStubborn, under }: Place, effect: Program): Program {
    const begin = Effect.sync(() =>
      under.map(({ hold, tie }) => {
        const interval = { from: this.world.now, to: Infinity, tie }
        hold.work.push(interval)
        if (isStubborn) hold.stubborn.push(interval)
        return interval
      })
    )
    const end = (all: ReadonlyArray<Interval>) => Effect.sync(() => all.forEach((one) => one.to = this.world.now))
    return Effect.acquireUseRelease(begin, () => effect, end)
  }
}

/** The end of the unbroken time from `at` on in which stubborn code ran. */
const stubbornUntil = ({ stubborn }: Hold, at: number): number =>
  stubborn.reduce((until, { from, to }) => from <= until ? Math.max(until, to) : until, at)

const judge = (world: World, hold: Hold): void => {
  const { key, taken, wasTold, work } = hold
  assert(taken !== undefined, `${key} is passed on in the end`)
  const endedAt = Math.max(...work.filter(({ tie }) => tie === "body" || wasTold).map(({ to }) => to))
  if (endedAt <= taken.at) return
  assert(taken.mayBeLost, `${key} was given up at ${taken.at}, but its work ran until ${endedAt}`)
  assert.isAtMost(endedAt, stubbornUntil(hold, taken.at), `the work under ${key} stops when its lease ends`)
  if (endedAt > taken.at + 500) assert.isNotEmpty(world.logged(`"${key}"`, "still running"), `the log names ${key}`)
}

search("G99: A lock outlasts the work of any Effect program", 200, cases, async ({ events, program }) => {
  const world = new World()
  const layer = await world.run(Scope.make())
  let closedAt = Infinity
  const play = new Play(world, await world.process("main", layer), await world.process("rival"))
  const main = world.fork(Effect.scoped(play.compile(program, { under: [], scope: [], isStubborn: false })))
  for (const { at, is, lock } of events) {
    world.timer(at, () => {
      const held = play.holds.filter(({ taken }) => taken === undefined)
      const key = held[lock % held.length]?.key ?? "none"
      if (is === "interruption") return Edition.interrupt(main)
      if (is === "closing") {
        if (play.closingSince < Infinity) return
        play.closingSince = world.now
        return world.fork(Effect.map(Scope.close(layer, Exit.void), () => closedAt = world.now))
      }
      if (is === "outage") {
        play.hadOutage = true
        world.offline.add("main")
        return world.timer(15_000, () => world.offline.clear())
      }
      // A process that is offline cannot learn of a forced release.
      if (events.some((other) => other.is === "outage" && other.at <= at + 1)) return
      if (is === "forceRelease") play.forced.add(key)
      world.fork(play.rival[is](key))
    })
  }
  await world.elapse(3_600_000)
  assert(Edition.hasEnded(main) && play.calls === 0, "every call ends")
  assert.isAtMost(closedAt, play.closingSince + ttl + (play.hadOutage ? 2 * commandTimeout : 10), "closing ends")
  const exit = await world.run(Fiber.await(main))
  for (const error of Exit.isFailure(exit) ? Edition.errorsIn(exit.cause) : []) {
    assert(error instanceof Dlock.LockLostError || error instanceof Dlock.BackendError, String(error))
  }
  for (const hold of play.holds) judge(world, hold)
})
