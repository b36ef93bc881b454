/** Permits of a semaphore, while the processes that contend for them are killed and stopped at any moment. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import {
  atMost,
  is,
  nothingUnhandled,
  patience,
  redis,
  serveLogged,
  slack,
  soakMillis,
  test,
  untilOnlyFences,
  workerOf
} from "../../support/faults.js"
import type { LockEvent, Turn } from "../../support/history.js"
import { checkMutualExclusion, latenessOverFifo, untilDeath } from "../../support/history.js"
import { random } from "../../support/random.js"
import { until } from "../../support/until.js"
import type { Worker } from "../../support/workers.js"
import { monotonicMicros } from "../../support/workers.js"
import type { TurnMessage } from "./contending.js"

const ttl = 1_500
const permits = 4
const processes = 4
const key = "k"

/** Long enough for the first commands after a stop: this is not about a Redis that does not answer. */
const options = { key, permits, count: 32 / processes, ttl, commandTimeout: 2 * ttl }

const millis = soakMillis(8)

const enough = { faults: millis / ttl / 4, acquisitions: millis / 50 }

interface Process {
  readonly name: string
  readonly worker: Worker
  /** The times at which the process was frozen and resumed. */
  readonly stops: Array<{ readonly from: number; readonly to: number }>
  isRunning: boolean
  diedAt: number | undefined
}

const start = (url: string, name: string) =>
  Effect.map(
    workerOf("permits", { url, ...options }),
    (worker): Process => ({ name, worker, stops: [], isRunning: true, diedAt: undefined })
  )

const pick = <A>(items: ReadonlyArray<A>): A => items[Math.floor(random() * items.length)]!

/** Injects random faults until the time is up and there were enough. Ends when all frozen processes have resumed. */
const injectFaults = (url: string, all: Array<Process>, millis: number) =>
  Effect.gen(function*() {
    const endsAt = performance.now() + millis
    const isEnough = () =>
      all.filter(({ diedAt }) => diedAt !== undefined).length + all.flatMap(({ stops }) => stops).length >=
        enough.faults &&
      all.flatMap(({ worker }) => worker.messages.filter(is("entered"))).length > enough.acquisitions
    const kill = (victim: Process) =>
      Effect.gen(function*() {
        victim.isRunning = false
        victim.diedAt = monotonicMicros()
        yield* Effect.promise(() => victim.worker.kill())
        all.push(yield* start(url, `${victim.name}'`))
      })
    const stop = (victim: Process) =>
      Effect.gen(function*() {
        victim.isRunning = false
        victim.worker.freeze()
        const from = monotonicMicros()
        yield* Effect.sleep(ttl * (1.1 + random()))
        victim.stops.push({ from, to: monotonicMicros() })
        victim.worker.thaw()
        victim.isRunning = true
      })
    const untilServed = Effect.suspend(() => {
      const now = monotonicMicros()
      const isServed = ({ asked, entered, left }: Told) => asked.at > now || entered !== undefined || left !== undefined
      return until(() => all.filter(({ isRunning }) => isRunning).flatMap(turnsOf).every(isServed))
    })
    // One fault can block the other processes for a ttl. The next one comes after their queue has been served, or a
    // caller could wait for both.
    const one = Effect.suspend(() => {
      const running = all.filter(({ isRunning }) => isRunning)
      return running.length > 2 ? Effect.forkScoped(pick([kill, stop])(pick(running))) : Effect.forkChild(Effect.void)
    }).pipe(Effect.tap(Effect.sleep(ttl * (1.2 + random()))), Effect.tap(untilServed))
    const fibers: Array<Fiber.Fiber<void>> = []
    while (performance.now() < endsAt || (!isEnough() && performance.now() < endsAt + patience)) fibers.push(yield* one)
    yield* Fiber.joinAll(fibers)
  })

/** The events of one turn that its process reported before it died. */
interface Told {
  readonly process: Process
  readonly asked: Extract<TurnMessage, { readonly type: "asked" }>
  entered?: Extract<TurnMessage, { readonly type: "entered" }>
  leaving?: Extract<TurnMessage, { readonly type: "leaving" }>
  left?: Extract<TurnMessage, { readonly type: "left" }>
}

const turnsOf = (process: Process): ReadonlyArray<Told> => {
  const turns = new Map<number, Told>()
  for (const message of process.worker.messages as ReadonlyArray<TurnMessage>) {
    const told = turns.get(message.turn)
    if (message.type === "asked") turns.set(message.turn, { process, asked: message })
    else if (told !== undefined && message.type === "entered") told.entered = message
    else if (told !== undefined && message.type === "leaving") told.leaving = message
    else if (told !== undefined && message.type === "left") told.left = message
  }
  return [...turns.values()]
}

const historyOf = ({ asked, entered, leaving, left, process }: Told): ReadonlyArray<LockEvent> => {
  if (entered === undefined) return []
  const hold = { key, process: process.name, token: String(asked.turn), fence: entered.fences[0]![1] }
  // A process may be killed right after it resumes, before it can report. Its permit then ended with its lease.
  const stop = process.stops.find(({ from }) => entered.at < from)
  const leftAt = left?.at ?? leaving?.at ?? (stop && stop.from + 1000 * ttl)
  return [
    { ...hold, type: "enter", at: entered.at },
    ...(left?.writes ?? []).map((at): LockEvent => ({ ...hold, type: "write", at })),
    ...(leftAt !== undefined && (left !== undefined || leftAt < (process.diedAt ?? Infinity))
      ? [{ ...hold, type: "leave", at: leftAt } as const]
      : [])
  ]
}

/** A waiter loses its place while its process is frozen, and queues again when the process resumes. */
const turnOf = ({ asked, entered, left, process }: Told): ReadonlyArray<Turn> => {
  if (entered === undefined || entered.at > (process.diedAt ?? Infinity)) return []
  const woken = process.stops.filter(({ from, to }) => asked.at < to && from < entered.at).map(({ to }) => to)
  return [{
    process: process.name,
    askedAt: Math.max(asked.at, ...woken),
    enteredAt: entered.at,
    leftAt: Math.min(left?.at ?? Infinity, process.diedAt ?? Infinity)
  }]
}

/** Whether the turn was in progress when its process was frozen. */
const wasStoppedIn = ({ asked, left, process }: Told): boolean =>
  process.stops.some(({ from, to }) => asked.at < to && from < (left?.toldAt ?? Infinity))

/** Whether the turn used a permit from before a freeze after its process resumed. */
const outlivedItsLease = ({ entered, left, process }: Told): boolean =>
  entered !== undefined && left !== undefined &&
  process.stops.some(({ from, to }) => entered.at < from && (left.at >= to || left.writes.some((at) => at >= to)))

test(
  "G4: 32 contenders never hold more than 4 permits while their 4 processes are killed and frozen",
  () =>
    Effect.gen(function*() {
      yield* nothingUnhandled
      const { url } = yield* redis
      const all = yield* Effect.forEach(["a", "b", "c", "d"], (name) => start(url, name), { concurrency: processes })
      yield* injectFaults(url, all, millis)
      const living = all.filter(({ diedAt }) => diedAt === undefined)
      for (const { worker } of living) worker.send("stop")
      for (const { worker } of living) yield* Effect.promise(() => worker.next(is("closed")))
      atMost("permits: only the fence key left after the last has closed", yield* untilOnlyFences(url), ttl + slack)

      const told = all.flatMap(turnsOf)
      const deaths = new Map(all.flatMap(({ diedAt, name }) => diedAt === undefined ? [] : [[name, diedAt] as const]))
      assert.deepStrictEqual(checkMutualExclusion(untilDeath(told.flatMap(historyOf), deaths), permits), [])
      assert.deepStrictEqual(told.filter(outlivedItsLease), [], "told of the loss before anything else is done")
      // Every turn of a living process ended, and only a freeze caused failures.
      const unsettled = told.filter(({ left, process }) => left === undefined && process.diedAt === undefined)
      assert.deepStrictEqual(unsettled, [])
      const failed = told.filter((turn) => turn.left !== undefined && turn.left.told !== "success")
      assert.deepStrictEqual(failed.filter((turn) => !wasStoppedIn(turn)).map(({ left }) => left?.told), [])

      const lateness = latenessOverFifo(told.flatMap(turnOf), permits).map(({ micros }) => micros / 1_000)
      atMost("permits: longest wait over FIFO", Math.max(...lateness), ttl + 1_000)
      const stops = all.flatMap((process) => process.stops)
      assert.isAtLeast(deaths.size + stops.length, enough.faults)
      assert.isAbove(lateness.length, enough.acquisitions)
    }),
  millis + patience + 60_000
)

test("Services that disagree about the number of permits each log one warning with both numbers", () =>
  Effect.gen(function*() {
    const { url } = yield* redis
    const two = yield* serveLogged(url)
    const three = yield* serveLogged(url)
    const one = yield* two.dlock.semaphore(key, { permits: 2 })
    const other = yield* three.dlock.semaphore(key, { permits: 3 })
    for (let round = 0; round < 5; round++) {
      yield* one.withPermits(1)(other.withPermits(1)(Effect.void))
      yield* other.withPermits(1)(one.withPermits(1)(Effect.void))
    }
    for (const [{ lines }, here, elsewhere] of [[two, 2, 3], [three, 3, 2]] as const) {
      const said = yield* until(() => lines.filter(({ level }) => level === "WARN"), (found) => found.length > 0)
      assert.strictEqual(said.length, 1)
      assert.match(said[0]!.text, new RegExp(`"${key}".* ${here} permits here.* ${elsewhere} elsewhere`))
      assert.deepStrictEqual(lines, said)
    }
  }))
