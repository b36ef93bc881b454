/** One direction of a connection. Data arrives in the order it was sent. */
import type { BaseWorld } from "./baseWorld.js"

export class Stream {
  /** Nothing arrives before this time. */
  heldUntil = 0
  private last = 0

  constructor(readonly world: BaseWorld) {}

  /** The arrival time of data sent now, which is never before that of earlier data. */
  arrival(): number {
    this.last = Math.max(this.world.now + this.world.latency(), this.last, this.heldUntil)
    return this.last
  }

  reset(): void {
    this.heldUntil = 0
    this.last = 0
  }
}
