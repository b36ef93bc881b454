import { Effect } from "effect"
import { Dlock } from "effect-dlock"

/** An export can queue for long, and it holds its tenant's permit meanwhile. So give the job itself a timeout. */
const unlimited = { wait: Infinity, maxHold: Infinity }

/** At most 8 exports run at a time, and at most 2 of them belong to one tenant. */
export const fairly = <A, E, R>(tenant: string, job: Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const ofTenant = yield* Dlock.semaphore(`exports:${tenant}`, { permits: 2, ...unlimited })
    const ofAll = yield* Dlock.semaphore("exports", { permits: 8, ...unlimited })
    return yield* ofTenant.withPermits(1)(ofAll.withPermits(1)(job))
  })
