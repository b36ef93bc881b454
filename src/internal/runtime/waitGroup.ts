/** Counts background work that is under way, so that its end can be awaited. */
import type * as Edition from "#edition"

export class WaitGroup {
  private count = 0
  private readonly waiters: Array<() => void> = []

  /** Call the returned function at the end. Only its first call counts. */
  begin(): () => void {
    let hasEnded = false
    this.count++
    return () => {
      if (hasEnded) return
      hasEnded = true
      if (--this.count === 0) this.waiters.splice(0).forEach((wake) => wake())
    }
  }

  addFiber(fiber: Edition.AnyFiber): void {
    fiber.addObserver(this.begin())
  }

  include(other: WaitGroup): void {
    if (other.isUnderWay) void other.ended().then(this.begin())
  }

  get isUnderWay(): boolean {
    return this.count > 0
  }

  /** One step can end just before the next one begins, so this looks again after each end. */
  async ended(): Promise<void> {
    while (this.isUnderWay) await new Promise<void>((wake) => this.waiters.push(wake))
  }
}
