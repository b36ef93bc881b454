/** The layer's `lockLimits`, in virtual time. */
import { assert, describe, it } from "@effect/vitest"
import * as Config from "effect/Config"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { Lock } from "../../../src/index.js"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { now, test } from "../../support/virtualProcesses.js"
import { exclusiveForms } from "../lock/exclusiveForms.js"

const limited = { lockLimits: { wait: 5_000, maxHold: 20_000 } }
const unlimited = { wait: Infinity, maxHold: Infinity }

const reasonOf = (error: unknown): unknown =>
  error instanceof Dlock.MultiLockError ? error.failed[0].reason : Reflect.get(Object(error), "reason")

/** Why the call has failed, or "done", and after how many seconds. */
const endOf = <R>(call: Effect.Effect<unknown, unknown, R>) =>
  Effect.gen(function*() {
    const from = yield* now
    const end = yield* Effect.match(call, { onFailure: reasonOf, onSuccess: () => "done" })
    return [end, Math.round(((yield* now) - from) / 1_000)]
  })

describe.each(Object.entries(exclusiveForms))("`lockLimits` and %s", (_, form) => {
  const waits: ReadonlyArray<readonly [Lock.Options | undefined, ...ReadonlyArray<unknown>]> = [
    [undefined, "Timeout", 5],
    [{ ttl: 3_000 }, "Timeout", 5],
    [{ wait: 9_000 }, "Timeout", 9],
    [{ wait: Infinity }, "done", 60]
  ]
  test("`wait` applies unless the call has its own", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      for (const [options, ...expected] of waits) {
        const waiter = Effect.delay(endOf(form(dlock, Effect.void, options)), 1)
        const [, end] = yield* Effect.all([form(dlock, Effect.sleep(60_000), unlimited), waiter], { concurrency: 2 })
        assert.deepStrictEqual(end, expected)
      }
    }))

  const holds: typeof waits = [
    [undefined, "MaxHold", 20],
    [{ ttl: 3_000 }, "MaxHold", 20],
    [{ maxHold: 30_000 }, "MaxHold", 30],
    [{ maxHold: Infinity }, "done", 60],
    [{ renew: false, ttl: 90_000 }, "done", 60],
    [{ renew: "false" as never, ttl: 90_000 }, "done", 60]
  ]
  test("`maxHold` applies unless the call has its own, or is not renewed", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      for (const [options, ...expected] of holds) {
        assert.deepStrictEqual(yield* endOf(form(dlock, Effect.sleep(60_000), options)), expected)
      }
    }))
})

describe("`lockLimits`", () => {
  test("A call that only tries still only tries, and gets `maxHold`", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      const tries: ReadonlyArray<Effect.Effect<Lock.Lease, unknown, Scope.Scope>> = [
        dlock.once("k"),
        dlock.multi(["k", "l"]),
        dlock.multi([["k", "l"]], { ttl: 3_000 })
      ]
      for (const call of tries) {
        yield* Effect.scoped(Effect.gen(function*() {
          const lock = yield* call
          assert.deepStrictEqual(yield* endOf(call), ["Held", 0])
          assert.deepStrictEqual(yield* endOf(lock.lost), ["MaxHold", 20])
        }))
      }
    }))

  test("It limits an adopted lock", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      const adopted = yield* dlock.adopt(yield* (yield* dlock.lock("k")).handOver)
      assert.deepStrictEqual(yield* endOf(adopted.lost), ["MaxHold", 20])
    }))

  test("It limits the calls inside a leader, a cron job and a shared job, but not their own leases", (start) =>
    Effect.gen(function*() {
      const { dlock } = yield* start(limited)
      const ends: Record<string, unknown> = {}
      const work = (name: string) =>
        Effect.gen(function*() {
          const end = yield* endOf(dlock.withLock(Effect.never, `in ${name}`))
          yield* Effect.sleep(10_000)
          ends[name] = end
        })
      yield* Effect.all([
        Layer.build(Singleton.cron("cron", "* * * * *", work("cron"), plainCron)),
        Layer.build(Singleton.layer("daemon", work("daemon"))),
        dlock.singleton("leader", work("leader")),
        dlock.singleton("leader", work("standby")),
        dlock.fanout("id", work("shared")),
        Effect.sleep(100_000)
      ], { concurrency: "unbounded" }).pipe(Effect.provideService(Dlock.Dlock, dlock))
      const names = ["cron", "daemon", "leader", "standby", "shared"]
      assert.deepStrictEqual(ends, Object.fromEntries(names.map((name) => [name, ["MaxHold", 20]])))
    }))

  test("It can be text, and come from `Config`", () =>
    Effect.gen(function*() {
      const options = yield* Config.unwrap<Dlock.Options>({
        lockLimits: { maxHold: Config.succeed("7s" as "7 seconds") }
      })
      const call = Effect.provide(Dlock.withLock(Effect.never, "k"), Dlock.layerMemoryOptions(options))
      assert.deepStrictEqual(yield* endOf(call), ["MaxHold", 7])
    }))

  const invalid: ReadonlyArray<readonly [given: unknown, named: string]> = [
    [{ wait: "soon" }, "lockLimits.wait"],
    [{ wait: NaN }, "lockLimits.wait"],
    [{ wait: -1 }, "lockLimits.wait"],
    [{ wait: "-5 seconds" }, "lockLimits.wait"],
    [{ maxHold: 0 }, "lockLimits.maxHold"],
    [{ maxHold: "20" }, "lockLimits.maxHold"],
    ["5 seconds", "lockLimits"],
    [Duration.seconds(5), "lockLimits"]
  ]
  test("An invalid value is a defect of the layer that names it", (start) =>
    Effect.forEach(invalid, ([given, named]) =>
      Effect.map(
        Effect.exit(start({ lockLimits: given as never })),
        (exit) => assert.include(String(Exit.isFailure(exit) && exit.cause), `option \`${named}\` must`)
      )))

  it("`DlockPromise.make` throws for an invalid value", () => {
    for (const [given, named] of invalid) {
      assert.throws(() => DlockPromise.make({ lockLimits: given as never }), TypeError, `option \`${named}\` must`)
    }
  })

  it("`DlockPromise.make` throws for an unknown name in it", () => {
    const lockLimits = { wait: 5_000, maxhold: 20_000 }
    assert.throws(() => DlockPromise.make({ lockLimits }), TypeError, "has no option `lockLimits.maxhold`")
  })
})
