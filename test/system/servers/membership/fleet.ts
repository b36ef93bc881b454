/** Several processes on one cluster, and what must hold for them after the cluster has changed. */
import * as Edition from "#edition"
import { assert } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import type { Logged, Service } from "../../../support/faults.js"
import { serveLogged, test } from "../../../support/faults.js"
import { needsRedis7 } from "../../../support/needs.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { until } from "../../../support/until.js"
import { ask } from "../topologies.js"
import { send } from "./clusters.js"

export interface Process extends Service {
  readonly lines: ReadonlyArray<Logged>
}

export type Fleet = ReadonlyArray<Process>

interface Seed {
  readonly host?: string
  readonly port: number
}

export const clusterTest = (name: string, body: () => Effect.Effect<void, unknown, Scope.Scope>) =>
  test(name, (context) => {
    needsRedis7(context, "cluster-port")
    return body()
  })

/** Enough to recover on a busy machine, and far less than the 30 seconds after which a process starts afresh. */
const recoveryMillis = 15_000

const eventually = <A, E>(effect: Effect.Effect<A, E>, what: string, millis = recoveryMillis) =>
  Effect.flatMap(
    Effect.timeoutOption(Effect.retry(effect, Schedule.spaced(100)), millis),
    (result) => Effect.sync(() => assert.isTrue(Option.isSome(result), `${what} within ${millis} ms`))
  )

const tags = ["b", "c", "a"]

export const each = <A, E, R>(fleet: Fleet, run: (process: Process, index: number) => Effect.Effect<A, E, R>) =>
  Effect.forEach(fleet, run, { concurrency: "unbounded" })

/** Takes and releases a new key in each third of the slots. */
const work = ({ dlock }: Process) =>
  Effect.forEach(tags, (tag) => dlock.withLock(Effect.void, `{${tag}}${randomUUID()}`), { concurrency: "unbounded" })

export const tryToWork = (fleet: Fleet) => each(fleet, (process) => Effect.ignore(work(process)))

export const untilWorking = (fleet: Fleet, millis?: number) =>
  each(fleet, (process) => eventually(work(process), "a process gets locks on every primary", millis))

/** Keeps the processes at work for as long as the effect runs. */
export const whileBusy = <A, E, R>(fleet: Fleet, effect: Effect.Effect<A, E, R>) =>
  Effect.raceFirst(effect, Effect.forever(Effect.andThen(tryToWork(fleet), Effect.sleep(300))))

const inboxesAt = (servers: ReadonlyArray<RedisServer>) =>
  Effect.map(
    Effect.forEach(servers, (server) => ask(server, (client) => client.pubsub("CHANNELS", "*:inbox:*"))),
    (found) => found.flat().length
  )

const untilSubscribed = (fleet: Fleet, members: ReadonlyArray<RedisServer>) =>
  eventually(
    Effect.flatMap(inboxesAt(members), (count) => count === fleet.length ? Effect.void : Effect.fail(count)),
    "every process subscribes at a member"
  )

const connectTo = (seeds: ReadonlyArray<Seed>) =>
  serveLogged("", {
    cluster: { nodes: seeds.map(({ host = "127.0.0.1", port }) => ({ host, port })) },
    ttl: 60_000,
    // A grace would hide a request at the wrong server.
    graceAfterRestart: 0,
    commandTimeout: 5_000
  })

/** Processes that have the map of these members, and are subscribed. */
export const fleetOf = (size: number, members: ReadonlyArray<RedisServer>, ...seeds: ReadonlyArray<Seed>) =>
  Effect.gen(function*() {
    const fleet: Fleet = yield* Effect.all(Array.from({ length: size }, () => connectTo(seeds)))
    yield* untilWorking(fleet)
    yield* untilSubscribed(fleet, members)
    return fleet
  })

/** Processes that reload their maps only when the test says so. `timers` has the delay of each pending reload. */
export const idleFleetOf = (...args: Parameters<typeof fleetOf>) =>
  Effect.gen(function*() {
    const timers = new Map<() => void, number>()
    const untilFired = (millis: number) =>
      Edition.callback<void>((resume) => {
        const fire = () => {
          timers.delete(fire)
          resume(Effect.void)
        }
        timers.set(fire, millis)
        return Effect.sync(() => timers.delete(fire))
      })
    // The longest other timer is that of a renewal, after 20 seconds.
    const sleep = (delay: Duration.Duration) =>
      Duration.toMillis(delay) > 25_000 ? untilFired(Duration.toMillis(delay)) : undefined
    const clock = Edition.layerTimers({ nanos: process.hrtime.bigint, sleep }, setImmediate)
    const fleet = yield* Effect.provide(fleetOf(...args), clock)
    const untilIdle = until(() => timers.size === fleet.length)
    yield* untilIdle
    const reload = Effect.andThen(Effect.sync(() => [...timers.keys()].forEach((fire) => fire())), untilIdle)
    return { fleet, reload, timers }
  })

/** An address in the form that no map has. In front of a proxy, it plays a name that can lead elsewhere later. */
export const byName = ({ port }: Seed): Seed => ({ host: "localhost", port })

/** Each process takes a lock. The result renews them all, and fails if one is lost. */
export const holdLocks = (fleet: Fleet, tag: string) =>
  Effect.map(
    each(fleet, ({ dlock }, index) => dlock.once(`{${tag}}held${index}`)),
    (locks) => Effect.forEach(locks, (lock) => lock.extend(60_000), { discard: true })
  )

export const freshStarts = ({ lines }: Process) => lines.filter(({ text }) => text.includes("starts afresh"))

/** Every process gets locks from these members, listens to them, and is refused what a new process holds there. */
export const assertUnited = (fleet: Fleet, members: ReadonlyArray<RedisServer>, { hasStartedAfresh = false } = {}) =>
  Effect.scoped(Effect.gen(function*() {
    yield* untilWorking(fleet)
    yield* untilSubscribed(fleet, members)
    const holder = yield* connectTo([members[0]!])
    for (const key of tags.map((tag) => `{${tag}}shared`)) {
      yield* holder.dlock.once(key)
      const results = yield* each(fleet, ({ dlock }) => dlock.withLockIfAvailable(Effect.void, key))
      assert.strictEqual(results.filter(Option.isSome).length, 0, `processes that got ${key} from another holder`)
    }
    for (const process of fleet) {
      assert.deepStrictEqual(freshStarts(process).map(({ level }) => level), hasStartedAfresh ? ["WARN"] : [])
    }
  }))

/** Nobody listens to the server, and it has never granted a lock, which would have left a fencing token. */
export const assertUnused = (stranger: RedisServer) =>
  Effect.gen(function*() {
    assert.strictEqual(yield* send(stranger, "DBSIZE"), 0, "keys at the stranger")
    assert.strictEqual(yield* inboxesAt([stranger]), 0, "subscribers at the stranger")
  })
