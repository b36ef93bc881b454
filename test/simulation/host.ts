/**
 * The state that all layers of a process share: a clock, a scheduler and a set of fibers. The process runs when a
 * timer, a reply or a message arrives, until every fiber is idle. It uses no real timers.
 */
import * as TestEdition from "#test-edition"
import * as Cause from "effect/Cause"
import type * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { defined } from "../../src/internal/diagnostics/assert.js"
import type { BaseWorld } from "./baseWorld.js"
import { watching } from "./defects.js"
import * as RandomModule from "./random.js"

/** More tasks than this in one flush count as an endless loop. */
const tasksMax = 20_000

interface Arrival {
  readonly run: () => void
  readonly isTimer: boolean
}

export class Host {
  state: "running" | "paused" | "dead" = "running"
  readonly timers = new Set<() => void>()
  readonly crowd: TestEdition.Crowd
  private readonly start: ReturnType<typeof TestEdition.runOn>
  /** The total time spent paused, by the world's clock. */
  pausedMillis = 0
  /** When the process last resumed, by the world's clock. */
  runsSince = 0
  private readonly tasks: Array<() => void> = []
  private readonly backlog: Array<Arrival> = []
  private pausedAt = 0
  private frozenMillis = 0

  constructor(
    readonly world: BaseWorld,
    readonly name: string,
    /** The speed of its clock. The guarantees require a drift of less than 1%. */
    readonly rate: number,
    readonly startMillis: number
  ) {
    this.crowd = TestEdition.crowd((exit) => {
      if (Exit.isFailure(exit) && Cause.hasDies(exit.cause)) this.onDefect(Cause.squash(exit.cause))
    })
    const random = RandomModule.make(world.seed + Number(name.slice(1)) * 7_919)
    this.start = TestEdition.runOn({
      now: () => this.now(),
      // The wall clock jumps at random, to catch code that relies on it (R23).
      wallMillis: () => this.world.random.between(0, 1e12),
      random: random.next,
      schedule: (task) => void this.tasks.push(task),
      timer: (millis, run) => this.timer(millis, run)
    }, this.crowd)
  }

  private readonly onDefect = (defect: unknown): void => {
    // A job's defect is expected: it propagates to the job's callers.
    if (/^Error: run \d/.test(String(defect))) return
    // The streams of Effect 3 carry a typed error as a defect for a part of its way.
    if (Object(defect)._tag === "ChannelException") return
    this.world.violate("no defect", `${this.name}: ${defect instanceof Error ? defect.stack : String(defect)}`)
  }

  /** Its monotonic clock, in milliseconds. */
  now(): number {
    return this.startMillis + (this.world.now - this.frozenMillis) * this.rate
  }

  /** Calls `run` after `millis` on this host's clock, or slightly later. Returns a function that cancels the timer. */
  timer(millis: number, run: () => void): () => void {
    if (millis === Infinity) return () => {}
    const due = this.now() + millis
    let item = this.world.after(millis / this.rate + this.world.timerLateness(), () => this.arrive(ring, true))
    const ring = (): void => {
      if (!this.timers.has(cancel)) return
      // The clock stood still during a pause, so the timer is not due yet.
      if (this.now() < due - 0.01) {
        item = this.world.after((due - this.now()) / this.rate, () => this.arrive(ring, true))
        return
      }
      this.timers.delete(cancel)
      run()
    }
    const cancel = (): void => {
      item.cancelled = true
      this.timers.delete(cancel)
    }
    this.timers.add(cancel)
    return cancel
  }

  /** Delivers an event to the process, now or when it resumes. */
  arrive(run: () => void, isTimer = false): void {
    if (this.state === "dead") return
    if (this.state === "paused") {
      this.backlog.push({ run, isTimer })
      return
    }
    this.enter(run)
    this.flush()
  }

  /** Runs code of this process, in which every defect is a violation, even one that is caught. */
  private enter(run: () => void): void {
    watching(this.onDefect, run)
  }

  /** Runs an effect on this host's clock and scheduler. */
  run<A, E>(effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    let fiber: Fiber.Fiber<A, E> | undefined
    this.enter(() => {
      fiber = this.start(effect)
    })
    this.flush()
    return defined(fiber, "a fiber starts")
  }

  /** Queues `run` behind the current tasks. */
  defer(run: () => void): void {
    this.tasks.push(run)
  }

  /** Whether a task waits. Only a promise can add one while the process is not running. */
  get hasTasks(): boolean {
    return this.tasks.length > 0
  }

  flush(): void {
    let count = 0
    while (this.hasTasks && this.state === "running") {
      this.enter(this.tasks.shift()!)
      if (++count > tasksMax) {
        this.world.violate("no endless loop", `${this.name} does not come to rest`)
        this.state = "dead"
      }
    }
  }

  pause(): void {
    if (this.state !== "running") return
    this.state = "paused"
    this.pausedAt = this.world.now
  }

  /** A synchronous step that takes that long. Unlike after a pause, `next` runs before anything that has arrived. */
  block(millis: number, next: () => void): void {
    // The code on the stack cannot be stopped, so the step is a task of its own.
    this.defer(() => {
      this.pause()
      this.world.log(this.name, () => `is blocked for ${millis} ms`)
      this.world.after(millis, () => {
        this.resume(false)
        this.arrive(next)
      })
    })
  }

  /** `frozen`: the clock stood still during the pause, as when a virtual machine is suspended. */
  resume(frozen: boolean): void {
    if (this.state !== "paused") return
    this.state = "running"
    this.runsSince = this.world.now
    const millis = this.world.now - this.pausedAt
    this.pausedMillis += millis
    if (frozen) this.frozenMillis += millis
    // Everything that arrived during the pause is ready at once. Either timers or socket events come first.
    const timersFirst = this.world.random.chance(0.5)
    const [first, then] = [true, false].map((isFirst) =>
      this.backlog.filter((one) => one.isTimer === timersFirst === isFirst)
    )
    this.backlog.length = 0
    for (const { isTimer, run } of [...first!, ...then!]) this.world.after(0, () => this.arrive(run, isTimer))
  }

  /** Kills the process like SIGKILL. None of its code runs again, but requests already sent stay in transit. */
  kill(): void {
    this.state = "dead"
    this.tasks.length = 0
    this.backlog.length = 0
  }
}
