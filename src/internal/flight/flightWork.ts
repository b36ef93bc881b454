/** The part of a flight that would block its id in all processes if this one froze (R82, leftover work). */
import { WaitGroup } from "../runtime/waitGroup.js"
import type { FlightState } from "./flightMachine.js"

/** The time in which this process leads or may lead. The engine adds the requests that end it. */
export class FlightWork extends WaitGroup {
  private endLead: (() => void) | undefined

  /**
   * Returns the work of the flight in its new state. If the flight starts over for a caller that waits, that is new work,
   * which does not concern those that have left.
   */
  after(before: FlightState, state: FlightState, isAwaited: boolean): FlightWork {
    const isNewWork = isAwaited && before._tag === "Stopping" && state._tag === "Joining"
    if (isNewWork || !mayLead(state)) {
      this.endLead?.()
      this.endLead = undefined
    }
    const work = isNewWork ? new FlightWork() : this
    if (mayLead(state)) work.endLead ??= work.begin()
    return work
  }
}

/** A follower blocks nobody, and neither does a job that runs for this process alone. */
const mayLead = (state: FlightState): boolean =>
  state._tag === "Joining" || state._tag === "Leading" || (state._tag === "Stopping" && state.token !== undefined)
