/**
 * One layer of a process, as servers and judges see it. Most processes have one layer. A second layer shares the clock,
 * pauses and death of the first. It has its own name, connections, inbox, tokens and engine.
 */
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Host } from "./host.js"
import type { Library } from "./library.js"
import { present } from "./library.js"

export class Process {
  constructor(readonly host: Host, readonly library: Library = present, readonly name = host.name) {}

  /** Another layer in the same process. */
  beside(): Process {
    return new Process(this.host, this.library, `${this.name}b`)
  }

  /** The channel for its notifications. */
  get inbox(): string {
    return `dlock:inbox:${this.name}`
  }

  get state() {
    return this.host.state
  }

  get rate(): number {
    return this.host.rate
  }

  get pausedMillis(): number {
    return this.host.pausedMillis
  }

  get runsSince(): number {
    return this.host.runsSince
  }

  now(): number {
    return this.host.now()
  }

  arrive(run: () => void): void {
    this.host.arrive(run)
  }

  run<A, E>(effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return this.host.run(effect)
  }

  /** Queues `run` behind the current tasks. */
  defer(run: () => void): void {
    this.host.defer(run)
  }
}
