/**
 * One server of a quorum: the memory store with its own clock. It can be frozen, killed, emptied or restarted. After it
 * is emptied or restarted, it grants nothing new for a grace period (R42).
 */
import * as TestEdition from "#test-edition"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import type { LockRecord } from "../../../src/internal/memory/leaseModel.js"
import { emptyLock, leaseEnd } from "../../../src/internal/memory/leaseModel.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import type {
  AcquireAnswer,
  Acquired,
  AcquireRequest,
  Answer,
  Holder,
  InboxEvent
} from "../../../src/internal/port/store.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import { allTold } from "../../support/inbox.js"
import type { World } from "../world.js"

const dayMillis = 86_400_000

/** More permits than any lock has. */
const allPermits = 1e12

interface Ear {
  readonly store: Stores
  readonly hear: (event: InboxEvent) => void
}

export class Node {
  state: "up" | "frozen" | "dead" = "up"
  /** Extra latency in each direction. */
  slowMillis = 0
  /** Answers each script with an error. */
  isRefusing = false
  private readonly server: Memory.MemoryServer
  private readonly ears = new Map<string, Ear>()
  /** Tokens that have left. No copy of an acquire brings one back (R15). */
  private readonly buried = new Set<string>()
  private shutUntil = -Infinity
  private lives = 1
  private backlog: Array<() => void> = []

  constructor(
    readonly world: World,
    readonly name: string,
    /** The speed of its clock. `aheadMillis` is the clock's offset. */
    readonly rate: number,
    readonly aheadMillis: number,
    readonly graceMillis: number
  ) {
    this.server = Effect.runSync(TestEdition.byClock(() => this.now())(Memory.makeServer(dayMillis)))
  }

  /** Changes with each restart. */
  get id(): string {
    return `${this.name}.${this.lives}`
  }

  now(): number {
    return this.aheadMillis + this.world.now * this.rate
  }

  connect(inbox: string, hear: Ear["hear"]): Stores {
    const store = Effect.runSync(Scope.provide(this.server.connect(inbox), Effect.runSync(Scope.make())))
    this.ears.set(inbox, { store, hear })
    return store
  }

  /** Calls `run` now, or when the server thaws. */
  do(run: () => void): void {
    if (this.state === "frozen") this.backlog.push(run)
    else if (this.state === "up") {
      if (this.graceLeft() > 0) this.runInGrace(run)
      else run()
      for (const { hear, store } of this.ears.values()) {
        for (const event of Effect.runSync(allTold(store.inbox))) hear(event)
      }
    }
  }

  /** Deletes all data and starts the grace period. */
  empty(): void {
    this.world.count("servers emptied")
    this.server.locks.clear()
    this.server.cronRecords.clear()
    this.buried.clear()
    this.shutUntil = this.now() + this.graceMillis
    if (this.state === "dead") this.lives++
  }

  thaw(): void {
    this.state = "up"
    for (const run of this.backlog.splice(0)) this.do(run)
  }

  acquire(store: Stores, { fence, ...asked }: AcquireRequest): Acquired {
    if (this.buried.has(asked.token)) return { answer: { _tag: "Gone" }, formerLimits: [] }
    // R24: the server can have lost a higher fence.
    const isOld = fence !== undefined && !asked.isProven && fence < this.shutUntil * 1_000
    const request: AcquireRequest = fence === undefined || isOld ? asked : { ...asked, fence }
    const run = () => {
      const acquired = Effect.runSync(Effect.orDie(store.acquire(request)))
      return { ...acquired, answer: this.shown(acquired.answer) }
    }
    if (this.graceLeft() <= 0) return run()
    const locks = request.claims.map(({ key, kind }) => {
      const name = `${kind}:${key}`
      const lock = this.server.locks.get(name) ?? { ...emptyLock(), used: allPermits }
      this.server.locks.set(name, lock)
      return lock
    })
    return request.isProven ? this.restore(locks, run) : run()
  }

  /** Restores a lease that a majority holds, ahead of any waiters. */
  private restore(locks: ReadonlyArray<LockRecord>, run: () => Acquired): Acquired {
    const waiters = locks.map((lock) => [...lock.waiters])
    for (const lock of locks) {
      lock.used -= allPermits
      lock.waiters.clear()
    }
    const acquired = run()
    locks.forEach((lock, i) => {
      lock.used += allPermits
      for (const [token, waiter] of waiters[i]!) lock.waiters.set(token, waiter)
    })
    return acquired
  }

  private graceLeft(): number {
    return Math.max(0, this.shutUntil - this.now())
  }

  /** R42: no permits are free during the grace period. */
  private runInGrace(run: () => void): void {
    for (const lock of this.server.locks.values()) lock.used += allPermits
    run()
    for (const lock of this.server.locks.values()) lock.used -= allPermits
  }

  /** Adds the grace period to an answer, as a real server reports it. */
  shown<A extends AcquireAnswer | Answer>(answer: A): A {
    const left = this.graceLeft()
    const outlasts = ({ holder }: { readonly holder: Holder | undefined }) => left <= (holder?.endsMillis ?? 0)
    if (answer._tag === "Waiting" && !outlasts(answer)) return { ...answer, holder: undefined, graceMillis: left }
    if (answer._tag !== "Refused") return answer
    const blockers = answer.blockers.filter(outlasts)
    // SAFETY: only an `AcquireAnswer` is `Refused`, and `InGrace` is one too.
    return blockers.length > 0 ? { ...answer, blockers } : { _tag: "InGrace", graceMillis: left } as A
  }

  hasCronRecord(key: string): boolean {
    return this.server.cronRecords.has(key)
  }

  bury(tokens: ReadonlyArray<string>): void {
    for (const token of tokens) this.buried.add(token)
  }

  /** The tokens of all unexpired leases and waiters. No leave can end the delay after a lost lease (R48, lock delay). */
  tokens(): ReadonlyArray<string> {
    return [...this.server.locks.values()].flatMap(({ holders, waiters }) => [
      ...[...holders].flatMap(([token, holder]) => leaseEnd(holder) > this.now() ? [token] : []),
      ...[...waiters].flatMap(([token, { until }]) => until > this.now() ? [token] : [])
    ])
  }

  /** Describes each unexpired holder and waiter. */
  left(): ReadonlyArray<string> {
    return [...this.server.locks].flatMap(([name, { holders, waiters }]) =>
      [...holders, ...waiters].flatMap(([token, { until }]) =>
        until > this.now() ? [`${this.name} has ${token} of ${name} for ${Math.round(until - this.now())} ms`] : []
      )
    )
  }
}
