/** The job of a flight, as the code inside it sees it. Knows which jobs of this process wait for which. */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Iterable from "effect/Iterable"
import { FanoutError } from "../../DlockError.js"
import type { Flight } from "../flight/flight.js"
import type { Flights } from "../flight/flightEngine.js"
import { stacklessError } from "../port/errors.js"
import type { Realm } from "./holds.js"

/** An id, and the store and prefix in which it counts. */
interface FlightName {
  readonly realm: Realm
  readonly id: string
}

/** The jobs that run in this process, by id. All services share this, because two on one Redis wait for each other. */
const running = new Map<string, Set<SharedJob>>()

export class SharedJob implements FlightName {
  /** The flights that calls inside the job wait for. */
  readonly waitsFor = new Set<FlightName>()
  /** Set only while the job runs. What it has started can outlive it, and must not keep its callers in memory. */
  private flight: Flight | undefined

  constructor(private readonly flights: Flights, readonly realm: Realm, readonly id: string) {}

  begin(): void {
    this.flight = this.flights.open.get(this.id)
    running.set(this.id, (running.get(this.id) ?? new Set()).add(this))
  }

  end(): void {
    this.flight = undefined
    const jobs = running.get(this.id)
    jobs?.delete(this)
    if (jobs?.size === 0) running.delete(this.id)
  }

  get fiber(): Edition.AnyFiber | undefined {
    return this.flight?.job?.fiber
  }

  /** The fibers of this process that wait for the job. `undefined` stands for a caller that does not suspend. */
  get callers(): Iterable<Edition.AnyFiber | undefined> {
    // Not a copy, because each lock in the job looks at the callers, and usually only at the first.
    return Iterable.map(this.flight?.callers.keys() ?? [], ({ fiber }) => fiber)
  }

  /** Whether callers in other processes wait for the job. If the store does not answer, they are assumed to. */
  get hasFollowers(): Effect.Effect<boolean> {
    return Effect.match(this.flights.store.inspect(this.id), {
      onFailure: () => true,
      onSuccess: ({ followers }) => followers > 0
    })
  }

  /** Whether this is the job of that flight, or one that it waits for, directly or through others. */
  holdsUp(name: FlightName): boolean {
    const names = new Set([name])
    for (const { id, realm } of names) {
      for (const job of running.get(id) ?? []) {
        if (job.realm !== realm) continue
        if (job === this) return true
        for (const awaited of job.waitsFor) names.add(awaited)
      }
    }
    return false
  }
}

/** The shared job that the code belongs to. */
export const CurrentJob = Context.Reference<SharedJob | undefined>("effect-dlock/Job", {
  defaultValue: () => undefined
})

export const jobOf = (fiber: Edition.AnyFiber): SharedJob | undefined =>
  Context.get(Edition.contextOf(fiber), CurrentJob)

/** Waits for a flight, unless that flight waits for the job in which the fiber runs (R61, no waiting for oneself). */
export const unlessCyclic = <A, E>(
  fiber: Edition.AnyFiber,
  name: FlightName,
  wait: Effect.Effect<A, E>
): Effect.Effect<A, E | FanoutError> => {
  const job = jobOf(fiber)
  return job === undefined ? wait : Effect.uninterruptibleMask((restore): Effect.Effect<A, E | FanoutError> => {
    if (job.holdsUp(name)) return Effect.fail(new FanoutError({ id: name.id, reason: "Abandoned", cause: cyclic() }))
    job.waitsFor.add(name)
    return Effect.ensuring(restore(wait), Effect.sync(() => job.waitsFor.delete(name)))
  })
}

const cyclic = () =>
  stacklessError("its job has made this call, and would wait for itself. Use another id inside the job")
