/** Checks that a closing layer releases no key while work runs within its lease (R80). Part of the judge. */
import * as Effect from "effect/Effect"
import type { Engine } from "../../src/internal/lease/leaseEngine.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import type { LeaveItem } from "../../src/internal/port/store.js"
import { endOf } from "./holdLimits.js"
import type { Process } from "./process.js"
import { lastShortSeed } from "./times.js"
import type { World } from "./world.js"

const keptForWork = "R80: a closing layer releases a key after its work"

interface Work {
  readonly process: Process
  readonly engine: Engine
  readonly lease: LiveLease
  /** When the lease would end without another renewal, by the process's clock. */
  endsAt: number
  /** When its scope, which another fiber closes, stops waiting for it. */
  awaitedUntil: number
}

const isEndedByClosing = ({ endsAt, engine, lease: { state }, process }: Work): boolean =>
  engine.closed && state._tag === "Ended" && state.reason === "Expired" && process.now() < endsAt

export class ClosingJudge {
  /** Called when such work begins. */
  onWork: ((process: Process) => void) | undefined
  /** By the first token of the lease. */
  private readonly running = new Map<string, Work>()

  constructor(private readonly world: World) {}

  /** Wraps work that a loss stops. If its closing layer interrupts it, it can take longer than its lease to stop. */
  watch<A, E>(process: Process, engine: Engine, lease: LiveLease, effect: Effect.Effect<A, E>): Effect.Effect<A, E> {
    if (this.world.seed <= lastShortSeed) return effect
    return Effect.suspend(() => {
      const work: Work = { process, engine, lease, endsAt: -Infinity, awaitedUntil: Infinity }
      this.running.set(lease.token, work)
      this.afterStep()
      this.onWork?.(process)
      return effect.pipe(
        Effect.onInterrupt(() => isEndedByClosing(work) ? this.stopSlowly(work) : Effect.void),
        Effect.ensuring(Effect.sync(() => this.running.delete(lease.token)))
      )
    })
  }

  /** A closing scope waits for its holder for one ttl (R83, scoped locks). */
  onScopeClosing({ terms, token }: LiveLease): void {
    const work = this.running.get(token)
    if (work) work.awaitedUntil = work.process.now() + terms.ttlMillis
  }

  afterStep(): void {
    for (const work of this.running.values()) {
      const { lease, lease: { state } } = work
      if (state._tag === "Held") work.endsAt = endOf(lease, state)
    }
  }

  onLeaveSent(items: ReadonlyArray<LeaveItem>): void {
    for (const { token } of items) {
      const work = this.running.get(token)
      // A timer counts whole milliseconds.
      if (work && isEndedByClosing({ ...work, endsAt: Math.min(work.endsAt, work.awaitedUntil) - 1 })) {
        this.world.violate(keptForWork, token)
      }
    }
  }

  private stopSlowly({ endsAt, lease, process }: Work): Effect.Effect<void> {
    const share = this.world.random.between(0, 1.5)
    this.world.count(`work that stops ${share < 1 ? "within" : "after"} its lease at a closing`)
    this.world.log(process.name, () => `stops slowly under ${lease.token}`)
    return Effect.sleep(share * (endsAt - process.now()))
  }
}
