/**
 * Processes that share a store in memory, under a clock that jumps from timer to timer once all promises have run. So
 * minutes pass in milliseconds, for effects and for promises, and each case always takes the same course.
 */
import * as TestEdition from "#test-edition"
import { it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { setImmediate } from "node:timers/promises"
import { Dlock, DlockPromise } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import { makeHeap } from "../../../src/internal/timing/heap.js"
import * as FastCheck from "../../support/fastCheck.js"
import { wrapStore } from "../../support/wrapStore.js"

export const ttl = 3_000
export const commandTimeout = 5_000

export class World {
  now = 0
  readonly logs: Array<string> = []
  /** The processes that cannot reach the store. */
  readonly offline = new Set<string>()
  private readonly timers = makeHeap<{ wakeAt: number; index: number; readonly run: () => void }>()
  private server: Memory.MemoryServer | undefined

  readonly timer = (millis: number, run: () => void): () => void => {
    const timer = { wakeAt: Infinity, index: -1, run }
    this.timers.set(timer, this.now + millis)
    return () => this.timers.set(timer, Infinity)
  }

  private readonly start = TestEdition.runOn({
    now: () => this.now,
    wallMillis: () => 1e12 + this.now,
    random: () => 0.5,
    schedule: queueMicrotask,
    timer: this.timer
  }, { size: () => 0, watch: (effect) => effect })

  fork<A, E>(effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return this.start(TestEdition.loggedTo(({ cause, message }) => this.logs.push(`${message} ${cause}`))(effect))
  }

  run<A, E>(effect: Effect.Effect<A, E>): Promise<A> {
    return Effect.runPromise(Fiber.join(this.fork(effect)))
  }

  sleep(millis: number): Promise<void> {
    return new Promise((resolve) => this.timer(millis, resolve))
  }

  /** Lets that time pass, or less if `isDone`. */
  async elapse(millis: number, isDone = () => false): Promise<void> {
    const end = this.now + millis
    for (await setImmediate(); !isDone(); await setImmediate()) {
      const next = this.timers.peek()
      this.now = Math.max(this.now, Math.min(end, next?.wakeAt ?? end))
      if (next === undefined || next.wakeAt > end) return
      this.timers.set(next, Infinity)
      next.run()
    }
  }

  /** The log lines that contain all of these texts. */
  logged(...texts: ReadonlyArray<string>): ReadonlyArray<string> {
    return this.logs.filter((line) => texts.every((text) => line.includes(text)))
  }

  /** Its layer closes with the scope. */
  async process(name: string, scope?: Scope.Scope): Promise<Dlock.Service> {
    return this.run(Scope.provide(await this.serviceOf(name), scope ?? await this.run(Scope.make())))
  }

  async instance(
    name: string,
    options: DlockPromise.InstanceOptions = {},
    ofLayer?: Dlock.Options
  ): Promise<DlockPromise.Instance> {
    const service = Layer.effect(Dlock.Dlock, await this.serviceOf(name, ofLayer))
    return DlockPromise.make(Layer.provideMerge(service, await this.run(TestEdition.layerOfFiber)), options)
  }

  /** Its commands take a millisecond. While it is offline they time out, and it gets no messages about locks. */
  private async serviceOf(
    name: string,
    options?: Dlock.Options
  ): Promise<Effect.Effect<Dlock.Service, never, Scope.Scope>> {
    const server = this.server ??= await this.run(Memory.makeServer())
    const timedOut = new Dlock.BackendError({ operation: "any", reason: "Timeout", outcome: "Unknown", cause: name })
    const send = <A>(command: Effect.Effect<A, Dlock.BackendError>) =>
      Effect.suspend(() =>
        this.offline.has(name)
          ? Effect.delay(Effect.fail(timedOut), commandTimeout)
          : Effect.tap(command, () => Effect.sleep(1))
      )
    return Effect.flatMap(server.connect(name), (store) => {
      const deliver = server.inboxes.get(name)!
      server.inboxes.set(name, (event) => this.offline.has(name) || deliver(event))
      return Assembly.make(wrapStore(store, send), { ttl, commandTimeout, ...options })
    })
  }
}

/** Tries `numRuns` cases, or as many as fit into the environment's `MINUTES`, and shrinks one that fails. */
export const search = <A>(
  title: string,
  numRuns: number,
  cases: FastCheck.Arbitrary<A>,
  play: (one: A) => Promise<void>
): void => {
  const millis = Number(process.env["MINUTES"] ?? 0) * 60_000
  it(title, async () => {
    const [end, first] = [performance.now() + millis, FastCheck.readConfigureGlobal().seed ?? 1]
    let seed = first
    do await FastCheck.assert(FastCheck.property(cases, play), { numRuns, seed: seed++ })
    while (performance.now() < end)
    if (millis > 0) process.stdout.write(`${title}: ${(seed - first) * numRuns} cases\n`)
  }, millis + 120_000)
}
