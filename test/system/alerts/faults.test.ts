/**
 * Nothing fails in silence: a failure that reaches no caller gets one log line with its key, and moves a metric. What
 * stops a service for 15 minutes fires a shipped alert. A new kind of failure needs a row here, and quiet.test.ts has
 * the healthy programs.
 */
import { assert, it } from "@effect/vitest"
import { Singleton } from "effect-dlock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Dlock, Fanout } from "../../../src/index.js"
import type { CronRecord } from "../../../src/internal/port/cronRecord.js"
import { dueTick } from "../../support/dueTick.js"
import { plainCron } from "../../support/plainCron.js"
import { until } from "../../support/until.js"
import type { Process, Scenario, World } from "./operator.js"
import { failuresIn, hourOf, scrape, watch } from "./operator.js"
import { assertFiring } from "./promtool.js"

interface Fault {
  readonly play: Scenario
  /** The one line that names the key. Absent if a caller gets the error. */
  readonly line?: RegExp
  /** The counters that move, and by how much. `some` is for a failure that repeats by itself. */
  readonly counts: Readonly<Record<string, number | "some">>
  /** What fires if it happens every minute. Defaults to nothing. */
  readonly alerts?: ReadonlyArray<string>
}

const key = "the-key"
const secret = "hunter2"
const boom = Effect.fail(Object.assign(new Error("boom"), { headers: { authorization: secret } }))

/** Starts a shared job, and returns its caller once it runs. The job goes on when `proceed` is run. */
const running = <A, E>(dlock: Dlock.Service, rest: Effect.Effect<A, E>, options?: Fanout.Options) =>
  Effect.gen(function*() {
    const [started, gate] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
    const job = Deferred.succeed(started, undefined).pipe(Effect.andThen(Deferred.await(gate)), Effect.andThen(rest))
    const caller = yield* Effect.forkScoped(dlock.fanout(key, job, options))
    yield* Deferred.await(started)
    return { caller, proceed: Deferred.succeed(gate, undefined) }
  })

const underLinger = (rest: Effect.Effect<unknown, unknown>): Scenario => ({ start, untilLogged }) =>
  Effect.gen(function*() {
    const { caller, proceed } = yield* running((yield* start()).dlock, rest, { linger: "1 hour" })
    yield* Fiber.interrupt(caller)
    yield* Effect.andThen(proceed, untilLogged)
  })

/** A shared job that meets the fault between its start and its end, and whose caller still succeeds. */
const interferedWith = (fault: Scenario, options?: Dlock.Options): Scenario => (world) =>
  Effect.gen(function*() {
    const { caller, proceed } = yield* running((yield* world.start(options)).dlock, Effect.void, { keep: "1 hour" })
    yield* fault(world)
    yield* Effect.all([proceed, Fiber.join(caller), world.untilLogged])
  })

const flush = ({ send }: World) => send("FLUSHALL")
const fill = ({ send }: World) => send("CONFIG", "SET", "maxmemory", "1")

const callsFailAfter = (fault: Scenario): Scenario => (world) =>
  Effect.gen(function*() {
    const { dlock } = yield* world.start()
    yield* fault(world)
    yield* Effect.flip(dlock.withLock(Effect.void, key))
  })

const dropped = (reason: string) => ({ [`dlock_fanout_dropped_total ${reason}`]: 1 })

interface CronCase extends Partial<Singleton.CronOptions> {
  readonly job?: Effect.Effect<unknown, unknown>
  readonly record?: (tick: number) => Partial<CronRecord>
  readonly beforeStart?: (world: World & Process) => ReturnType<Scenario>
  readonly duringRun?: (world: World & Process) => ReturnType<Scenario>
}

/** A cron job whose tick is due, until its first log line. */
const cron = ({ beforeStart, duringRun, job = Effect.never, record, ...options }: CronCase): Scenario => (world) =>
  Effect.gen(function*() {
    const [host, started] = [{ ...world, ...yield* world.start() }, yield* Deferred.make<void>()]
    const expression = yield* dueTick(world.server, key, record)
    if (beforeStart) yield* beforeStart(host)
    yield* host.run(
      Singleton.cron(key, expression, Effect.andThen(Deferred.succeed(started, undefined), job), {
        ...plainCron,
        ...options
      })
    )
    if (duringRun) yield* Effect.andThen(Deferred.await(started), duringRun(host))
    yield* world.untilLogged
  })

const untilCronFails = until(
  () => Effect.runPromise(scrape),
  (all) => all.get(`dlock_cron_failing{key="${key}"}`) === 1
)

const failingCron = (play: Scenario, line: RegExp, counts: Fault["counts"] = {}): Fault => (
  { play: (world) => Effect.andThen(play(world), untilCronFails), line, counts, alerts: ["DlockCronFailing"] }
)

const day = 86_400_000
const crashed = (tick: number): Partial<CronRecord> => ({ tick, state: "Running", attempt: 1, next: tick + day })

const faults: Readonly<Record<string, Fault>> = {
  "A shared job loses its lease, which a renewal finds": {
    play: interferedWith((world) => Effect.andThen(flush(world), world.untilLogged), { ttl: "6 seconds" }),
    line: /The shared job .* lost its lease, because Redis no longer knows it/,
    counts: { ...dropped("Lost"), dlock_fanout_restarts_total: 1 }
  },
  "A shared job loses its lease, which only its end finds": {
    play: interferedWith(flush),
    line: /The shared job .* lost its lease/,
    counts: dropped("Lost")
  },
  "Redis refuses the result of a shared job": {
    play: interferedWith(({ send }) => send("ACL", "SETUSER", "default", "-zcard")),
    line: /The shared job .* may not have stored its result \(Refused\)/,
    counts: dropped("NotStored")
  },
  "A process closes before Redis has taken the result of its shared job": {
    play: (world) =>
      Effect.gen(function*() {
        const { close, dlock } = yield* world.start()
        const { caller, proceed } = yield* running(dlock, Effect.void, { keep: "1 hour" })
        yield* world.send("CLIENT", "PAUSE", 600_000, "WRITE")
        yield* Effect.all([proceed, Effect.yieldNow, close, Fiber.await(caller)])
      }),
    line: /The shared job .* may not have stored its result/,
    counts: dropped("NotStored")
  },
  "A process closes under a shared job, and its follower restarts it": {
    play: ({ start, untilLogged }) =>
      Effect.gen(function*() {
        const [old, { dlock }] = [yield* start(), yield* start()]
        yield* running(old.dlock, Effect.void)
        const follower = yield* Effect.forkScoped(dlock.fanout(key, Effect.void))
        yield* until(() => Effect.runPromise(dlock.inspect(key, "flight")), ({ followers }) => followers === 1)
        yield* Effect.all([old.close, Fiber.join(follower), untilLogged])
      }),
    line: /The shared job .* starts again in this process/,
    counts: { ...dropped("Cancelled"), "dlock_backend_errors_total Unreachable": 1, dlock_fanout_restarts_total: 1 }
  },
  "A shared job exceeds `maxRun`": {
    play: ({ start }) =>
      Effect.flatMap(start(), ({ dlock }) => Effect.flip(dlock.fanout(key, Effect.never, { maxRun: 50 }))),
    line: /The shared job .* exceeded `maxRun`/,
    counts: dropped("MaxRun"),
    alerts: ["DlockSharedJobsTimeOut"]
  },
  "A shared job fails under `linger`": {
    play: underLinger(boom),
    line: /The shared job .* failed after its callers in this process had left.*boom/s,
    counts: dropped("Failed")
  },
  "The result of a shared job is too large, under `linger`": {
    play: underLinger(Effect.succeed("x".repeat(2 ** 21))),
    line: /The shared job .* returned more than `maxPayloadBytes`/,
    counts: dropped("NotStored")
  },
  "The result of a refresh is too large": {
    play: ({ start, untilLogged }) =>
      Effect.gen(function*() {
        const [{ dlock }, options] = [yield* start(), { keep: 10, stale: "1 hour", maxPayloadBytes: 100 } as const]
        yield* dlock.fanout(key, Effect.succeed(""), options)
        yield* Effect.delay(dlock.fanout(key, Effect.succeed("x".repeat(100)), options), 30)
        yield* untilLogged
      }),
    line: /The shared job .* returned more than `maxPayloadBytes`/,
    counts: { ...dropped("NotStored"), dlock_fanout_refresh_failures_total: 1 }
  },
  "A refresh fails": {
    play: ({ start, untilLogged }) =>
      Effect.gen(function*() {
        const [{ dlock }, options] = [yield* start(), { keep: 10, stale: "1 hour" } as const]
        yield* dlock.fanout(key, Effect.void, options)
        yield* Effect.delay(dlock.fanout(key, boom, options), 30)
        yield* untilLogged
      }),
    line: /The refresh of .* failed/,
    counts: { ...dropped("Failed"), dlock_fanout_refresh_failures_total: 1 }
  },
  "The work of `Singleton.layer` fails, whatever its options": {
    play: ({ start, untilLogged }) =>
      Effect.andThen(Effect.flatMap(start(), ({ run }) => run(Singleton.layer(key, boom, { hold: 10 }))), untilLogged),
    line: /A singleton failed, and queues again/,
    counts: { dlock_leader_failures_total: 1 },
    alerts: ["DlockLeaderKeepsFailing"]
  },
  "One of a leader's concurrent workers fails": {
    play: ({ start }) =>
      Effect.flatMap(
        start(),
        ({ dlock }) => Effect.flip(dlock.singleton(key, Effect.all([Effect.never, boom], { concurrency: 2 })))
      ),
    counts: { dlock_leader_failures_total: 1 },
    alerts: ["DlockLeaderKeepsFailing"]
  },
  "The work of `Singleton.layer` ends by an interruption of its own": {
    play: ({ start, untilLogged }) =>
      Effect.andThen(Effect.flatMap(start(), ({ run }) => run(Singleton.layer(key, Effect.interrupt))), untilLogged),
    line: /A singleton failed, and queues again/,
    counts: { dlock_leader_failures_total: 1 },
    alerts: ["DlockLeaderKeepsFailing"]
  },
  "A worker that a leader has returned dies": {
    play: ({ start, untilLogged }) =>
      Effect.andThen(
        Effect.flatMap(start(), ({ run }) => run(Singleton.layer(key, Effect.forkScoped(boom)))),
        untilLogged
      ),
    line: /A singleton failed, and queues again/,
    counts: { dlock_leader_failures_total: 1 },
    alerts: ["DlockLeaderKeepsFailing"]
  },
  "The job of a promise leader throws": {
    play: ({ promises }) =>
      Effect.flatMap(
        promises,
        (locks) => Effect.flip(Effect.tryPromise(() => locks.singleton(key, () => Promise.reject(new Error("boom")))))
      ),
    counts: { dlock_leader_failures_total: 1 },
    alerts: ["DlockLeaderKeepsFailing"]
  },
  "A cron job fails": failingCron(cron({ job: boom }), /A cron job failed.*boom/s),
  "A promise cron job throws": failingCron(
    ({ promises, server }) =>
      Effect.zipWith(
        promises,
        dueTick(server, key),
        (locks, expression) => locks.cron(key, expression, () => Effect.runPromise(boom), plainCron)
      ),
    /A cron job failed.*boom/s
  ),
  "A cron job exceeds `maxRun`": failingCron(cron({ maxRun: 50 }), /cut short, because it exceeded `maxRun`/),
  "An operator stops a cron job": failingCron(
    cron({ duringRun: ({ dlock }) => dlock.forceRelease(key) }),
    /cut short, because its lock was released on request/,
    { "dlock_lost_total Revoked": 1 }
  ),
  "No process was there for a tick": failingCron(cron({ maxDelay: "30 seconds" }), /A cron job missed a tick/),
  "The key of a cron job stays held": failingCron(
    cron({ maxDelay: "30 seconds", beforeStart: ({ dlock }) => dlock.once(key) }),
    /A cron job has waited for `maxDelay`/
  ),
  "The process of a cron job has died": failingCron(cron({ record: crashed }), /A cron job did not finish/),
  "The process of a cron job with `recover` has died": {
    play: cron({ record: crashed, recover: true }),
    line: /A cron job starts again.*attempt 2/,
    counts: {}
  },
  "The last process shuts down during a cron job": {
    play: cron({ duringRun: ({ close }) => close }),
    line: /cut short, because it is shutting down/,
    counts: {}
  },
  "A cron job is three ticks behind": {
    play: cron({ record: (tick) => ({ next: tick - 3 * day }) }),
    line: /A cron job drops ticks for a later one/,
    counts: {}
  },
  "Redis is full, so no cron job starts": {
    play: cron({ beforeStart: fill }),
    line: /A cron job cannot run while Redis refuses it.*OOM/s,
    counts: { "dlock_backend_errors_total RefusedForNow": "some" },
    alerts: ["DlockRefused"]
  },
  "Redis is full, so nobody leads": {
    play: (world) =>
      Effect.gen(function*() {
        const { run } = yield* world.start()
        yield* fill(world)
        const from = performance.now()
        yield* Effect.andThen(run(Singleton.layer(key, Effect.never)), world.untilLogged)
        assert.isAtLeast(performance.now() - from, 10_000)
        // One more attempt, which must not log again.
        const retries = Effect.map(scrape, (all) => all.get(`dlock_singleton_retries_total{reason="RefusedForNow"}`))
        const first = yield* retries
        yield* until(() => Effect.runPromise(retries), (count) => count !== first)
      }),
    line: /A singleton cannot lead while Redis refuses it.*OOM/s,
    counts: { "dlock_singleton_retries_total RefusedForNow": "some" },
    alerts: ["DlockRefused"]
  },
  "Redis is full, so every call fails": {
    play: callsFailAfter(fill),
    counts: { "dlock_backend_errors_total RefusedForNow": 1 },
    alerts: ["DlockRefused"]
  },
  "Redis lacks replicas, so every call fails": {
    play: callsFailAfter(({ send }) => send("CONFIG", "SET", "min-replicas-to-write", 1)),
    counts: { "dlock_backend_errors_total RefusedForNow": 1 },
    alerts: ["DlockRefused"]
  },
  "The ACL denies the keys, so every call fails": {
    play: (world) =>
      Effect.gen(function*() {
        yield* callsFailAfter(({ send }) => send("ACL", "SETUSER", "default", "resetkeys", "~other:*"))(world)
        // The manual looks for the key there.
        assert.include(JSON.stringify(yield* world.send("ACL", "LOG")), key)
      }),
    counts: { "dlock_backend_errors_total Refused": 1 },
    alerts: ["DlockRefused"]
  },
  "A process never reaches its cluster": {
    play: ({ server, start }) =>
      Effect.gen(function*() {
        yield* Effect.promise(() => server.kill())
        const { dlock } = yield* start({ url: `redis+cluster://127.0.0.1:${server.port}`, commandTimeout: 200 })
        yield* Effect.flip(dlock.withLock(Effect.void, key))
      }),
    counts: { "dlock_backend_errors_total Unreachable": 1 },
    alerts: ["DlockDisconnected", "DlockNoMessages"]
  },
  "A scoped lock is lost": {
    play: (world) =>
      Effect.flatMap(
        world.start(),
        ({ dlock }) => Effect.asVoid(Effect.flip(Effect.scoped(Effect.andThen(dlock.once(key), flush(world)))))
      ),
    line: /A lock was lost before its scope closed/,
    counts: { "dlock_lost_total Superseded": 1 },
    alerts: ["DlockLockLost"]
  },
  "A leader loses its lock": {
    play: ({ start, untilLogged }) =>
      Effect.gen(function*() {
        const { dlock, run } = yield* start()
        const leads = yield* Deferred.make<void>()
        yield* Effect.andThen(run(Singleton.layer(key, Deferred.succeed(leads, undefined))), Deferred.await(leads))
        yield* Effect.andThen(dlock.forceRelease(key), untilLogged)
      }),
    line: /A lock was lost by a singleton/,
    counts: { "dlock_lost_total Revoked": 1 }
  },
  "Redis refuses a release": {
    play: ({ send, start }) =>
      Effect.flatMap(start(), ({ dlock }) => dlock.withLock(send("ACL", "SETUSER", "default", "-@scripting"), key)),
    line: /A lock was not released at once/,
    counts: { dlock_release_failures_total: 1 }
  }
}

for (const [name, { alerts = [], counts, line, play }] of Object.entries(faults)) {
  it.live(name, () =>
    Effect.map(watch(play), (seen) => {
      const withKey = seen.lines.filter((text) => text.includes(key))
      assert.lengthOf(withKey, line === undefined ? 0 : 1, seen.lines.join("\n"))
      if (line !== undefined) assert.match(withKey[0] ?? "", line)
      assert.notInclude(seen.lines.join(), secret)
      const moved = Object.entries(failuresIn(seen)).map(([name, by]) => [name, counts[name] === "some" ? "some" : by])
      assert.deepStrictEqual(Object.fromEntries(moved), counts)
      assertFiring(hourOf(seen), alerts)
    }))
}
