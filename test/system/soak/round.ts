/** Runs one round: processes contend under faults, recover and exit. The judge then checks the record. */
import * as Effect from "effect/Effect"
import * as Random from "../../simulation/random.js"
import type { RedisServer } from "../../support/redisServer.js"
import { allKeys, keysInUse } from "../../support/redisSpy.js"
import { waitFor } from "../../support/until.js"
import { monotonicMicros } from "../../support/workers.js"
import { ask } from "../servers/topologies.js"
import { cluster } from "./cluster.js"
import type { World } from "./deployment.js"
import { commandTimeout, heard, make, permits, stop, ttl } from "./deployment.js"
import type { Verdict } from "./judge.js"
import { judge } from "./judge.js"
import { injectFaults } from "./nemesis.js"
import { programFor } from "./programs.js"
import type { Fault } from "./record.js"
import { hasAll } from "./record.js"
import { sentinel } from "./sentinel.js"
import { single } from "./single.js"

export const topologies = { single, sentinel, cluster }

export interface RoundOptions {
  readonly topology: keyof typeof topologies
  /** The clients that the processes take in turn. By default all that support the topology. */
  readonly clients?: ReadonlyArray<string> | undefined
  /** Whether every other process runs the previous release, in its edition for Effect 4. */
  readonly beside?: boolean | undefined
  readonly seed: number
  readonly millis: number
  readonly processes: number
  /** The minimum counts for a round. A slow machine runs longer to reach them. By default there is no minimum. */
  readonly enough?: Enough
}

export interface Enough {
  readonly faults: number
  readonly acquisitions: number
  readonly answers: number
}

export interface Round extends RoundOptions, Verdict {
  readonly faults: ReadonlyArray<Fault>
  /** The kinds of faults that could have occurred. */
  readonly kinds: ReadonlyArray<string>
  /** The number of keys in Redis at the end, and the keys that are not fences. */
  readonly keys: { readonly all: number; readonly left: ReadonlyArray<string> }
}

/** The time limit for every process to succeed at every kind of call again. */
const recoveryMillis = 10_000

const untilAllHaveAll = ({ processes }: World, since: number) =>
  Effect.promise(() => {
    const living = processes.filter(({ diedAt }) => diedAt === undefined)
    // A timeout is ignored here, because the judge reports what is missing.
    return waitFor(() => living.every((process) => hasAll(heard(process), since)), recoveryMillis).catch(() => false)
  })

/** The note of the grace outlasts all locks by a day (R42). */
const keysLeft = async ({ url }: RedisServer) => (await keysInUse(url)).filter((key) => !key.startsWith("dlock:server"))

/** The keys that remain after the outcomes of flights have expired, with their remaining ttls. */
const keysInTheEnd = (primary: RedisServer) =>
  Effect.gen(function*() {
    const keys = yield* Effect.promise(async () => {
      await waitFor(async () => (await keysLeft(primary)).length === 0, 2 * ttl + commandTimeout).catch(() => {})
      return allKeys(primary.url)
    })
    const left = yield* Effect.promise(() => keysLeft(primary))
    const describe = (key: string) => ask(primary, async (client) => `${key}, for ${await client.pttl(key)} ms more`)
    return { all: keys.length, left: yield* Effect.forEach(left, describe) }
  })

const isEnough = ({ faults, processes }: World, enough: Enough | undefined): boolean => {
  if (enough === undefined) return true
  const said = processes.flatMap(({ worker }) => worker.messages as ReadonlyArray<{ type: string; told?: string }>)
  const successes = said.filter(({ told }) => told === "success")
  return faults.length >= enough.faults &&
    successes.filter(({ type }) => type === "left" || type === "settled").length > enough.acquisitions &&
    successes.filter(({ type }) => type === "answered").length > enough.answers
}

/** The program of each process. */
const programsOf = (clients: ReadonlyArray<string>, { beside, processes, seed }: RoundOptions) =>
  Effect.gen(function*() {
    const usual = yield* Effect.forEach(clients, (client) => programFor(client))
    const others = beside ? yield* Effect.forEach(clients, (client) => programFor(client, true)) : usual
    // The versions change places with each seed. Otherwise each would always get the same clients.
    return Array.from({ length: processes }, (_, i) => ((i + seed) % 2 === 0 ? usual : others)[i % clients.length]!)
  })

export const runRound = (options: RoundOptions): Effect.Effect<Round> =>
  Effect.scoped(Effect.gen(function*() {
    const topology = topologies[options.topology]
    const servers = yield* topology.start
    const programs = yield* programsOf(options.clients ?? topology.clients, options)
    const world = yield* make(Random.make(options.seed), servers, programs)
    yield* injectFaults(world, options.millis, () => isEnough(world, options.enough))
    const healedAt = monotonicMicros()
    yield* untilAllHaveAll(world, healedAt)
    yield* stop(world)
    const found = yield* Effect.forEach(servers.primaries(), keysInTheEnd, { concurrency: "unbounded" })
    const keys = { all: found.reduce((sum, { all }) => sum + all, 0), left: found.flatMap(({ left }) => left) }
    const kinds = Object.keys({ ...servers.serverFaults, ...servers.processFaults })
    const { faults, losses, processes } = world
    const record = { processes: processes.map(heard), faults, losses, healedAt, permits, ttl, commandTimeout }
    return { ...options, ...judge({ ...record, left: keys.left }), faults, kinds, keys }
  }))
