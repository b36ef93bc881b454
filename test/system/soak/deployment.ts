/** The servers of a round, and processes that each reach them through their own proxies. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Random } from "../../simulation/random.js"
import { waitFor } from "../../support/until.js"
import type { Worker } from "../../support/workers.js"
import { monotonicMicros, spawnWorker } from "../../support/workers.js"
import type { Program } from "./programs.js"
import type { Fault, Heard, Loss, Span } from "./record.js"
import { turnsOf } from "./record.js"
import type { Network, Servers } from "./topology.js"

export const ttl = 1_000
export const commandTimeout = 400
export const permits = 3
const key = "k"
/**
 * The sizes of results. One over 1 KB is published without replication, one over 4 KB is confirmed, and one over 64 KB
 * is fetched. In a cluster, one of 60 KB is fetched too if at least five processes follow.
 */
const sizes = [0, 60_000, 2_000, 5_000, 100_000, 10_000]

export interface Process {
  readonly name: string
  readonly worker: Worker
  readonly program: Program
  readonly network: Network
  readonly stops: Array<Span>
  /** How long it took to start. Many seconds mean that it lacked CPU time, which can explain a missed recovery. */
  startMillis: number
  /** The process is running and ready, and its network has no fault. */
  isWell: boolean
  hasExited: boolean
  diedAt: number | undefined
  closed: string | undefined
}

export interface World {
  readonly servers: Servers
  readonly processes: Array<Process>
  readonly faults: Array<Fault>
  readonly losses: Array<Loss>
  readonly random: Random
  /** No fault of a process or of its network may begin. */
  isCalm: boolean
}

/** Sleeps long enough either for some leases to expire, or only for some calls to fail. */
export const aWhile = ({ random }: World): Effect.Effect<void> =>
  Effect.sleep(random.chance(0.5) ? random.between(50, 400) : random.between(400, 2 * ttl))

/** A process that contends until it is told to stop. */
export const start = (world: World, name: string, program: Program): Effect.Effect<Process, never, Scope.Scope> =>
  Effect.gen(function*() {
    const network = yield* world.servers.network(program)
    const options = { ...network.options, key, ttl, commandTimeout, count: 4, jobMillis: 30, sizes, cold: true }
    const args = ["all", JSON.stringify({ ...options, isLent: program.isLent, unguardedShare: 0.5 })]
    const worker = yield* Effect.acquireRelease(
      Effect.sync(() => spawnWorker(program.file, { env: program.env, args })),
      (worker) => Effect.promise(() => worker.kill())
    )
    const process: Process = {
      name,
      worker,
      program,
      network,
      stops: [],
      startMillis: Infinity,
      isWell: false,
      hasExited: false,
      diedAt: undefined,
      closed: undefined
    }
    void worker.exited.then(() => {
      process.hasExited = true
    })
    world.processes.push(process)
    const spawnedAt = performance.now()
    yield* Effect.promise(() => worker.next(({ type }) => type === "ready", 30_000))
    process.startMillis = Math.round(performance.now() - spawnedAt)
    process.isWell = true
    return process
  })

/** Starts a process for each of the programs. */
export const make = (
  random: Random,
  servers: Servers,
  programs: ReadonlyArray<Program>
): Effect.Effect<World, never, Scope.Scope> =>
  Effect.gen(function*() {
    const world: World = { servers, processes: [], faults: [], losses: [], random, isCalm: false }
    yield* Effect.forEach(programs, (one, i) => start(world, String.fromCharCode(97 + i), one), { concurrency: 2 })
    return world
  })

/** Runs the effect and records its duration as a fault. */
export const during = <A>(
  world: World,
  kind: string,
  effect: Effect.Effect<A, never, Scope.Scope>,
  process?: string
): Effect.Effect<A, never, Scope.Scope> =>
  Effect.suspend(() => {
    const from = monotonicMicros()
    return Effect.ensuring(
      effect,
      Effect.sync(() => void world.faults.push({ kind, process, from, to: monotonicMicros() }))
    )
  })

/** Runs the effect and records a data loss: Redis can have lost any write made before the effect ended. */
export const forgetting = <A>(world: World, effect: Effect.Effect<A, never, Scope.Scope>, hasGrace = false) =>
  Effect.suspend(() => {
    const from = monotonicMicros()
    return Effect.ensuring(
      effect,
      Effect.sync(() => {
        world.losses.push({ from, to: monotonicMicros(), fence: 1_000 * (Date.now() + 1), hasGrace })
      })
    )
  })

/** Like `forgetting`, for an effect that ends a server process before its successor gets a request. */
export const replacing = <A>(world: World, effect: Effect.Effect<A, never, Scope.Scope>) =>
  forgetting(world, effect, true)

/** Waits for the faults of all processes and their networks to end, and lets none begin until the scope closes. */
export const calm = (world: World): Effect.Effect<void, never, Scope.Scope> =>
  Effect.gen(function*() {
    world.isCalm = true
    yield* Effect.addFinalizer(() => Effect.sync(() => void (world.isCalm = false)))
    const areAllWell = () => world.processes.every(({ hasExited, isWell }) => isWell || hasExited)
    yield* Effect.promise(() => waitFor(areAllWell, 60_000))
  })

/** The time limit for a process to exit once its layer has closed. */
const exitMillis = 3_000

/** "success" if the process stops when it is told to. Otherwise how it ended, and the last that it printed. */
const end = async ({ hasExited, program: { client }, worker }: Process): Promise<string> => {
  if (!hasExited) worker.send("stop")
  // This also waits for the last output of a process that has exited.
  const closed = await worker.next(({ type }) => type === "closed", 30_000).catch(() => undefined)
  const exit = await waitFor(() => Promise.race([worker.exited, undefined]), exitMillis).catch(() => undefined)
  if (!hasExited && closed?.exit === "success" && exit?.code === 0) return "success"
  const how = exit === undefined
    ? "did not exit"
    : `exited ${hasExited ? "unasked " : ""}with code ${exit.code} and signal ${exit.signal}`
  return `on ${client}, it ${how}. Result: ${closed?.exit ?? "none"}. Output:\n${worker.output().slice(-4_000)}`
}

/** Asks each living process to stop. It must release its leases and exit by itself. */
export const stop = ({ processes }: World): Effect.Effect<void> =>
  Effect.forEach(processes.filter(({ diedAt }) => diedAt === undefined), (process) =>
    Effect.promise(async () => {
      process.closed = await end(process)
    }), { concurrency: "unbounded", discard: true })

export const heard = ({ closed, diedAt, name, program, startMillis, stops, worker }: Process): Heard => ({
  closed,
  diedAt,
  name,
  stops,
  messages: worker.messages,
  details: () =>
    `on ${program.client}, which took ${startMillis} ms to start. Output:\n${worker.output().slice(-2_000)}`
})

export const hasHadGrant = (process: Process): boolean =>
  turnsOf(heard(process)).some(({ entered }) => entered !== undefined)
