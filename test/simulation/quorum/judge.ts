/**
 * Checks the guarantees of a quorum against the leases that holders believe they hold. The servers are not queried
 * until the end.
 */
import type { LiveLease } from "../../../src/internal/lease/leaseScheduler.js"
import type { Claim } from "../../../src/internal/port/store.js"
import { tokenOf } from "../../../src/internal/quorum/ballot.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"

export interface Hold {
  readonly process: Process
  readonly lease: LiveLease
  /** The holder has requested a lower, so it relies only on the lower number of permits. */
  isLowered: boolean
}

const nameOf = ({ key, kind }: Claim): string => `${kind} ${key}`

export class QuorumJudge {
  private readonly holds = new Set<Hold>()
  /** The highest fence handed to an exclusive holder, by target. */
  private readonly fences = new Map<string, number>()

  constructor(readonly world: World) {}

  /** Called when a caller receives the lock. */
  onHeld(process: Process, lease: LiveLease): Hold {
    const hold = { process, lease, isLowered: false }
    this.checkFences(hold)
    this.holds.add(hold)
    this.afterStep()
    return hold
  }

  onDone(hold: Hold): void {
    this.holds.delete(hold)
  }

  private checkFences({ lease, process }: Hold): void {
    const { state } = lease
    if (state._tag !== "Held") return
    lease.claims.forEach((claim, i) => {
      const fence = state.fences[i] ?? 0
      const last = this.fences.get(nameOf(claim)) ?? 0
      if (fence <= last) {
        this.world.violate("fences grow", `${process.name} has ${fence} of ${nameOf(claim)} after ${last}`)
      }
      // R18: the fences of shared holders are not ordered.
      if (claim.permits === claim.limit) this.fences.set(nameOf(claim), fence)
    })
  }

  /** Whether the lease is valid by the holder's own clock, even while the holder is paused. */
  private isInForce({ lease: { state }, process }: Hold): boolean {
    return process.state !== "dead" && state._tag === "Held" && state.deadline.at > process.now()
  }

  afterStep(): void {
    if (this.holds.size < 2) return
    const used = new Map<string, number>()
    for (const hold of this.holds) {
      if (!this.isInForce(hold)) continue
      for (const claim of hold.lease.claims) {
        const sum = (used.get(nameOf(claim)) ?? 0) + (hold.isLowered ? 1 : claim.permits)
        used.set(nameOf(claim), sum)
        if (sum > claim.limit) {
          const names = [...this.holds].filter((one) => this.isInForce(one)).map(({ lease, process }) =>
            `${process.name} ${lease.token}`
          )
          this.world.violate("one at a time", `${nameOf(claim)}: ${names.join(" and ")}`)
        }
      }
    }
  }
}

/** How long a request takes, with its election, while no server keeps it waiting. */
export const answerMillisMax = ({ latencyMillisMax }: World): number => 12 * latencyMillisMax + 10

/** Longer than a process needs to count a silent server as a refusal, which is a twentieth of the ttl. */
const patienceMillis = ({ ttlMillisMax }: World): number => ttlMillisMax / 20 + 50

/** Judges a world in which one server becomes unavailable and stays so. */
export class PromptJudge {
  private isOneAway = false
  /** When each process waited for that server. A process is allowed to wait only once. */
  private readonly learnedAt = new Map<Process, number>()

  constructor(readonly world: World) {}

  begin(): void {
    this.isOneAway = true
  }

  onFailure(failure: string): void {
    if (this.isOneAway) this.world.violate("one server away is no failure", failure)
  }

  /** Checks the response time of a call that does not wait for other holders. */
  onAnswer(process: Process, beganAt: number): void {
    const { isClosing, now } = this.world
    const lateMillis = now - beganAt - answerMillisMax(this.world)
    if (!this.isOneAway || isClosing || lateMillis <= 0) return
    const learnedAt = this.learnedAt.get(process)
    this.learnedAt.set(process, learnedAt ?? now)
    if (lateMillis > patienceMillis(this.world) || (learnedAt !== undefined && beganAt > learnedAt)) {
      this.world.violate("nobody waits twice for a server that is away", `${process.name} did for ${now - beganAt} ms`)
    }
  }
}

/** Judges a world that permanently loses a majority of its servers. */
export class HeldJudge {
  private lostAt = Infinity

  constructor(readonly world: World) {}

  begin(): void {
    this.lostAt = this.world.now
  }

  /** A call that began at `beganAt` was answered that another process holds the lock. */
  onHeld(beganAt: number): void {
    const { isClosing, now } = this.world
    if (beganAt >= this.lostAt && !isClosing) {
      this.world.violate("held is said only with a majority", `at ${Math.round(now)}, asked at ${Math.round(beganAt)}`)
    }
  }
}

/** Less than a ttl. */
const ghostMillis = 1_500

/** Judges a world in which no process dies and one server is slow. */
export class GhostJudge {
  private readonly since = new Map<string, number>()

  constructor(readonly world: World) {}

  look(tokens: ReadonlyArray<string>, wanted: ReadonlySet<string>): void {
    const { now } = this.world
    const ghosts = new Set(tokens.filter((token) => !wanted.has(tokenOf(token))))
    for (const token of this.since.keys()) if (!ghosts.has(token)) this.since.delete(token)
    for (const token of ghosts) {
      const since = this.since.get(token) ?? now
      this.since.set(token, since)
      if (now - since > ghostMillis) this.world.violate("what is given up is given back", token)
    }
  }
}
