/** The entry through which `HttpFanout` shares its jobs. */
import type * as Effect from "effect/Effect"
import type * as Dlock from "../../Dlock.js"
import type * as Fanout from "../../Fanout.js"
import type { HttpTerms } from "../flight/caller.js"

/** It calls the public `fanout`, so that a program's own wrapper or mock of the service sees these calls too. */
export const fanoutForHttp = <A, E, R>(
  dlock: Dlock.Service,
  id: string,
  job: Effect.Effect<A, E, R>,
  options: Fanout.WithKeep<Fanout.AnyOptions, A, E>,
  http: HttpTerms
) => {
  const forHttp = { ...options, http }
  return dlock.fanout(id, job, forHttp)
}
