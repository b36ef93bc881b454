/**
 * A semaphore serves its waiters in order, so one tenant with a thousand jobs would keep all others waiting. A second
 * semaphore limits how many of its jobs enter the shared queue. Take that one first, or a job ties up a shared permit
 * while it waits.
 */
import { Effect } from "effect"
import { Dlock } from "effect-dlock"

/** At most 8 exports run at a time, and at most 2 of them belong to one tenant. */
export const fairly = <A, E, R>(tenant: string, job: Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const ofTenant = yield* Dlock.semaphore(`exports:${tenant}`, { permits: 2 })
    const ofAll = yield* Dlock.semaphore("exports", { permits: 8 })
    return yield* ofTenant.withPermits(1)(ofAll.withPermits(1)(job))
  })
