/** The other half of faults.test.ts: a healthy program draws no warning and no alert. */
import { assert, it } from "@effect/vitest"
import { Dlock, Singleton } from "effect-dlock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { dueTick } from "../../support/dueTick.js"
import { redisWith, untilWaiting } from "../../support/faults.js"
import { untilFollowers } from "../../support/processes.js"
import { until } from "../../support/until.js"
import { ask, follow } from "../servers/topologies.js"
import type { Scenario } from "./operator.js"
import { failuresIn, hourOf, scrape, watch } from "./operator.js"
import { assertFiring } from "./promtool.js"

interface Program {
  readonly play: Scenario
  /** The counters that it moves all the same. */
  readonly counts?: Readonly<Record<string, number>>
}

const cancelled = (runs: number) => ({ "dlock_fanout_dropped_total Cancelled": runs })

/** A job that ends with `result` when `proceed` is run. */
const gated = <A, E>(result: Effect.Effect<A, E>) =>
  Effect.map(Effect.all([Deferred.make<void>(), Deferred.make<void>()]), ([started, gate]) => ({
    job: Deferred.succeed(started, undefined).pipe(Effect.andThen(Deferred.await(gate)), Effect.andThen(result)),
    started: Deferred.await(started),
    proceed: Deferred.succeed(gate, undefined)
  }))

const notFound = Effect.fail({ _tag: "NotFound" } as const)

const untilNoJobRuns = (dlock: Dlock.Service) =>
  until(
    () =>
      Effect.runPromise(
        Stream.runCount(Stream.filter(dlock.list(), (one) => one.kind === "flight" && one.leader !== undefined))
      ),
    (count) => count === 0
  )

const programs: Readonly<Record<string, Program>> = {
  "Callers leave, and their jobs are cancelled": {
    counts: cancelled(2),
    play: ({ start }) =>
      Effect.gen(function*() {
        const { dlock } = yield* start()
        for (const linger of [0, 50]) {
          const { job, started } = yield* gated(Effect.void)
          yield* Effect.raceFirst(dlock.fanout(`id ${linger}`, job, { linger }), started)
        }
        yield* untilNoJobRuns(dlock)
      })
  },
  "Jobs fill the cache under `linger`, with a success or a failure": {
    play: ({ start }) =>
      Effect.gen(function*() {
        const { dlock } = yield* start()
        for (const [id, result] of Object.entries<Effect.Effect<void, unknown>>({ found: Effect.void, notFound })) {
          const { job, proceed, started } = yield* gated(result)
          yield* Effect.raceFirst(dlock.fanout(id, job, { linger: "1 hour", keep: () => 9_000 }), started)
          yield* Effect.andThen(proceed, untilNoJobRuns(dlock))
        }
      })
  },
  "A job fails, and a caller is left to see it, here or in another process": {
    play: ({ start }) =>
      Effect.gen(function*() {
        const [a, b] = [(yield* start()).dlock, (yield* start()).dlock]
        for (const [id, other, linger] of [["here", a, 3_600_000], ["elsewhere", b, 0]] as const) {
          const { job, proceed, started } = yield* gated(notFound)
          const first = yield* Effect.forkChild(a.fanout(id, job, { linger }))
          const second = yield* Effect.andThen(started, Effect.forkChild(Effect.flip(other.fanout(id, job))))
          yield* untilFollowers(a, id, other === a ? 0 : 1)
          yield* Effect.all([Fiber.interrupt(first), proceed, Fiber.join(second)])
        }
      })
  },
  "A promise job reports its cancellation under another name": {
    counts: cancelled(1),
    play: ({ promises, start }) =>
      Effect.gen(function*() {
        const [locks, caller] = [yield* promises, new AbortController()]
        const job = ({ signal }: { readonly signal: AbortSignal }) =>
          new Promise((_, reject) => {
            signal.addEventListener("abort", () => reject(new Error("canceled")))
            caller.abort()
          })
        yield* Effect.flip(Effect.tryPromise(() => locks.fanout("id", job, { linger: 50, signal: caller.signal })))
        yield* Effect.flatMap(start(), ({ dlock }) => untilNoJobRuns(dlock))
      })
  },
  "Two processes share a hot id with `forget`, on a server that forgets its scripts": {
    play: ({ send, start }) =>
      Effect.gen(function*() {
        const fleet = [yield* start(), yield* start()]
        const steps = Array.from({ length: 700 }, (_, i) => i)
        yield* Effect.forEach(fleet, ({ dlock }) =>
          Effect.forEach(steps, (i) => {
            if (i % 100 === 1) return send("SCRIPT", "FLUSH")
            if (i % 7 === 0) return Effect.provideService(Dlock.forget("hot"), Dlock.Dlock, dlock)
            return dlock.fanout("hot", i % 5 ? Effect.sleep(i % 3) : notFound, { keep: 10 * (i % 2) }).pipe(
              Effect.catchTag("NotFound", () => Effect.void)
            )
          }, { concurrency: 8 }), { concurrency: 2 })
      })
  },
  "A leader, a standby and a lingering job shut down": {
    // That is why no rule watches `Unreachable`.
    counts: { ...cancelled(1), "dlock_backend_errors_total Unreachable": 1 },
    play: ({ start }) =>
      Effect.gen(function*() {
        const fleet = [yield* start(), yield* start()] as const
        for (const { run } of fleet) yield* run(Singleton.layer("leader", Effect.never))
        yield* untilWaiting(fleet[0].dlock, "leader", 1)
        const { job, started } = yield* gated(Effect.void)
        yield* Effect.raceFirst(fleet[0].dlock.fanout("id", job, { linger: "1 hour", keep: "1 hour" }), started)
        for (const { close } of fleet) yield* close
      })
  },
  "A promise leader throws when `close` tells it to stop": {
    play: ({ promises }) =>
      Effect.flatMap(
        promises,
        (locks) =>
          Effect.flip(Effect.tryPromise(() =>
            locks.singleton("leader", ({ signal }) =>
              new Promise((_, reject) => {
                signal.addEventListener("abort", () => reject(signal.reason))
                void locks.close()
              }))
          ))
      )
  },
  "A scheduled job and a rate limit fail, and their callers see it": {
    play: ({ start }) =>
      Effect.flatMap(start(), ({ dlock }) =>
        Effect.all([
          Effect.flip(dlock.singleton("tick", notFound, { wait: 0 })),
          Effect.flip(dlock.singleton("limit", notFound, { hold: 20 }))
        ]))
  },
  "Three processes have a cron job that has ended, and one that runs for the whole hour": {
    play: ({ server, start }) =>
      Effect.gen(function*() {
        const fleet = [yield* start(), yield* start(), yield* start()]
        const series = (name: string) => () => Effect.runPromise(Effect.map(scrape, (all) => all.get(name) ?? 0))
        const tries = series(`dlock_command_seconds_count{script="acquire"}`)
        const startEverywhere = (key: string) =>
          Effect.gen(function*() {
            const [expression, { job, proceed, started }] = [yield* dueTick(server, key), yield* gated(Effect.void)]
            const before = yield* Effect.promise(tries)
            for (const { run } of fleet) {
              yield* run(Singleton.cron(key, expression, job, { maxRun: "2 hours", recover: false }))
            }
            yield* Effect.andThen(started, until(tries, (count) => count >= before + fleet.length))
            return proceed
          })
        yield* Effect.flatten(startEverywhere("short"))
        yield* until(series(`dlock_singleton_success_timestamp_seconds{key="short"}`), (time) => time > 0)
        yield* startEverywhere("long")
        assert.strictEqual((yield* scrape).get(`dlock_cron_failing{key="long"}`), 0)
      })
  },
  "A long job has `maxRun`": {
    play: ({ start }) =>
      Effect.gen(function*() {
        const [{ dlock }, { job, started }] = [yield* start(), yield* gated(Effect.void)]
        yield* Effect.andThen(Effect.forkScoped(dlock.fanout("export", job, { maxRun: "2 hours" })), started)
      })
  },
  "Short jobs whose failures are handled, under `withLock` or a `singleton` with `wait`": {
    play: ({ start }) =>
      Effect.gen(function*() {
        const [{ dlock }, job] = [yield* start(), Effect.fail("declined")]
        assert.strictEqual(yield* Effect.flip(dlock.withLock(job, "job")), "declined")
        assert.strictEqual(yield* Effect.flip(dlock.singleton("job", job, { wait: "1 minute" })), "declined")
      })
  }
}

for (const [name, { counts = {}, play }] of Object.entries(programs)) {
  it.live(name, () =>
    Effect.map(watch(play), (seen) => {
      assert.deepStrictEqual(seen.lines, [])
      assert.deepStrictEqual(failuresIn(seen), counts)
      assertFiring(hourOf(seen), [])
    }))
}

it.live("A rolling deploy fires no alert, although a request outlives its layer in each minute", () =>
  Effect.map(
    watch(({ start }) =>
      Effect.gen(function*() {
        const [old, heir] = [yield* start(), yield* start()]
        for (const { run } of [old, heir]) yield* run(Singleton.layer("leader", Effect.never))
        yield* Effect.andThen(untilWaiting(heir.dlock, "leader", 1), old.close)
        yield* Effect.flip(old.dlock.withLock(Effect.void, "late"))
        yield* untilWaiting(heir.dlock, "leader", 0)
      })
    ),
    (seen) => assertFiring(hourOf(seen), [])
  ))

const refusals = ["dlock_backend_errors_total RefusedForNow", "dlock_singleton_retries_total RefusedForNow"]

it.live("Planned failovers three minutes apart fire no alert", () =>
  Effect.map(
    watch(({ send, server, start }) =>
      Effect.gen(function*() {
        yield* send("CONFIG", "SET", "repl-diskless-sync-delay", 0)
        const heir = yield* redisWith()
        yield* follow(heir, server)
        const { dlock } = yield* start({ commandTimeout: 1_000, ttl: 3_000 })
        const failOver = (from: typeof server) =>
          Effect.andThen(
            ask(from, (client) => client.call("FAILOVER")),
            until(
              () => Effect.runPromise(ask(from, (client) => client.info("replication"))),
              (info) => /role:slave.*link_status:up.*no-failover/s.test(info)
            )
          )
        yield* failOver(server)
        const before = yield* scrape
        const standby = yield* Effect.forkChild(dlock.singleton("standby", Effect.void))
        const areRefused = Effect.map(
          scrape,
          (after) => refusals.every((name) => name in failuresIn({ after, before }))
        )
        const calls = Effect.forEach(["first", "second"], (key) => Effect.flip(dlock.withLock(Effect.void, key)))
        yield* Effect.repeat(calls, { until: () => areRefused })
        yield* Effect.andThen(failOver(heir), Fiber.join(standby))
        yield* until(() => Effect.runPromise(dlock.health), ({ isSubscribed }) => isSubscribed)
      })
    ),
    (seen) => {
      assert.containsAllKeys(failuresIn(seen), refusals)
      assertFiring(hourOf(seen, [10, 13, 16, 19, 22, 25]), [])
    }
  ))
