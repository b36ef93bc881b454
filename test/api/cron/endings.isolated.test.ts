/** Each way in which a run ends. Its tick is at second 60. */
import * as Edition from "#edition"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Dlock } from "../../../src/index.js"
import type { Fleet, HostOptions } from "./fleet.js"
import { storeError, test } from "./fleet.js"

/** Returns the host that runs the job, at second 61. A second host with a quick job stands by. */
const running = ({ at, host }: Fleet, options: HostOptions) =>
  Effect.tap(
    host({ recover: true, ...options }),
    () => Effect.andThen(at(61), host({ recover: options.recover ?? true, maxDelay: options.maxDelay }))
  )

type Host = Effect.Success<ReturnType<typeof running>>

const stops = {
  "a shutdown": (_: Fleet, host: Host) => host.shutDown,
  "`askRelease`": ({ key, operator }: Fleet) => operator.askRelease(key),
  "`forceRelease`": ({ key, operator }: Fleet) => operator.forceRelease(key),
  "the loss of its lock": ({ loseLock }: Fleet) => loseLock
}

const deaf = (seconds: number) => Effect.uninterruptible(Effect.sleep(seconds * 1000))
const slowFinalizer = Effect.addFinalizer(() => Effect.sleep("10 seconds"))

describe.concurrent("R72: success always counts", () => {
  const works = {
    "an uninterruptible job": deaf(10),
    "an uninterruptible job with concurrent steps": Effect.uninterruptible(
      Effect.all([deaf(9), deaf(10)], { concurrency: 2 })
    ),
    "a job with a slow finalizer": slowFinalizer,
    "a job in its own slow scope": Effect.scoped(slowFinalizer),
    "an uninterruptible job with a slow finalizer": Effect.andThen(slowFinalizer, deaf(10))
  }
  for (const [what, work] of Object.entries(works)) {
    for (const [why, stop] of Object.entries(stops)) {
      test(`That of ${what}, after ${why}`, (fleet) =>
        Effect.gen(function*() {
          yield* stop(fleet, yield* running(fleet, { work, recover: false }))
          yield* fleet.at(90)
          assert.deepStrictEqual([fleet.starts, yield* fleet.state], [["60/1"], "Succeeded"])
        }))
    }
  }
})

test("A shutdown stops a loop of uninterruptible steps after the one that is under way", (fleet) =>
  Effect.gen(function*() {
    let steps = 0
    const work = Effect.forever(Effect.uninterruptible(Effect.andThen(Effect.sync(() => steps++), deaf(10))))
    yield* (yield* running(fleet, { work, recover: false })).shutDown
    yield* fleet.at(90)
    assert.strictEqual(steps, 1)
  }))

test("After a shutdown, the step after an uninterruptible one begins, and is interrupted when it waits", (fleet) =>
  Effect.gen(function*() {
    const written: Array<string> = []
    const write = (what: string) => Effect.sync(() => written.push(what))
    const work = Effect.all([deaf(10), write("began"), Effect.sleep("1 second"), write("ended")])
    yield* (yield* running(fleet, { work, recover: false })).shutDown
    yield* fleet.at(90)
    assert.deepStrictEqual(written, ["began"])
  }))

describe.concurrent("R72: a run that is not repeated", () => {
  const failures: Record<string, NonNullable<HostOptions["work"]>> = {
    "fails": Effect.fail("broken"),
    "dies": Effect.die("broken"),
    "has a step that is no effect": Effect.suspend(() => Object(Promise.resolve())),
    "interrupts itself": Effect.interrupt,
    "fails in a finalizer": Effect.addFinalizer(() => Effect.die("broken")),
    "fails, and is then shut down in a slow finalizer": Effect.andThen(slowFinalizer, Effect.fail("broken"))
  }
  for (const [how, work] of Object.entries(failures)) {
    test(`One that ${how}`, (fleet) =>
      Effect.gen(function*() {
        yield* (yield* running(fleet, { work })).shutDown
        yield* fleet.at(90)
        assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1"], ["failed: tick 00:01:00"]])
        assert.deepStrictEqual([yield* fleet.state, yield* fleet.failing, yield* fleet.succeededAt], [
          "Failed",
          1,
          undefined
        ])
      }))
  }

  for (const why of ["`askRelease`", "`forceRelease`"] as const) {
    test(`One that ${why} stops, which is stored without waiting for the job`, (fleet) =>
      Effect.gen(function*() {
        yield* running(fleet, { work: Effect.andThen(deaf(20), Effect.never) })
        yield* Effect.all([stops[why](fleet), fleet.at(62)])
        assert.deepStrictEqual([yield* fleet.state, yield* fleet.isLocked], ["Cancelled", why === "`askRelease`"])
        yield* fleet.at(90)
        assert.deepStrictEqual([fleet.starts, yield* fleet.isLocked], [["60/1"], false])
        assert.deepStrictEqual(fleet.lines(), [
          "was cut short, because its lock was released on request: tick 00:01:00"
        ])
      }))
  }

  test("One that exceeds `maxRun`", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([running(fleet, { work: Effect.never, maxRun: "5 seconds" }), fleet.at(65)])
      assert.deepStrictEqual([yield* fleet.state, yield* fleet.isLocked], ["TimedOut", false])
      yield* fleet.at(90)
      assert.deepStrictEqual(fleet.starts, ["60/1"])
      assert.deepStrictEqual(fleet.lines(), ["was cut short, because it exceeded `maxRun`: tick 00:01:00"])
    }))

  test("One that goes on after `maxRun` loses its key after a ttl, and can still succeed", (fleet) =>
    Effect.gen(function*() {
      yield* Effect.all([running(fleet, { work: deaf(20), maxRun: "5 seconds" }), fleet.at(67)])
      assert.deepStrictEqual([yield* fleet.state, yield* fleet.isLocked], ["TimedOut", true])
      yield* fleet.at(68)
      assert.isFalse(yield* fleet.isLocked)
      yield* fleet.at(80)
      assert.deepStrictEqual([fleet.starts, yield* fleet.state], [["60/1"], "Succeeded"])
    }))
})

describe.concurrent("R72: `recover`", () => {
  const interruptions = {
    "a shutdown": stops["a shutdown"],
    "the loss of its lock": stops["the loss of its lock"],
    "the loss of its process": (_: Fleet, { link }: Host) => Effect.sync(() => link.isCut = true)
  }
  for (const [why, stop] of Object.entries(interruptions)) {
    test(`With it, a run starts again after ${why}`, (fleet) =>
      Effect.gen(function*() {
        yield* stop(fleet, yield* running(fleet, { work: Effect.sleep("10 seconds") }))
        yield* fleet.at(65)
        assert.strictEqual(yield* fleet.failing, 0)
        yield* fleet.at(90)
        assert.deepStrictEqual([fleet.starts, yield* fleet.state], [["60/1", "60/2"], "Succeeded"])
        assert.match(fleet.lines().join("\n"), /^was cut short.*\nstarts again: tick 00:01:00, attempt 2$/)
      }))

    for (
      const [name, options] of Object.entries({
        "Without it": { recover: false },
        "After `maxDelay`": { maxDelay: 1_000 }
      })
    ) {
      test(`${name}, ${why} is reported instead`, (fleet) =>
        Effect.gen(function*() {
          yield* stop(fleet, yield* running(fleet, { work: Effect.never, ...options }))
          yield* fleet.at(90)
          assert.deepStrictEqual([fleet.starts, yield* fleet.failing], [["60/1"], 1])
          assert.include(fleet.lines(), "did not finish, and is not repeated: tick 00:01:00")
        }))
    }
  }

  test("A tick survives any number of shutdowns, but only one loss", ({ at, host, loseLock, starts, state }) =>
    Effect.gen(function*() {
      const start = host({ work: Effect.never, recover: true })
      for (const second of [61, 62, 63]) yield* (yield* Effect.tap(start, () => at(second))).shutDown
      yield* Effect.all([start, at(65), loseLock, at(70), loseLock, at(80)])
      assert.deepStrictEqual([starts, yield* state], [["60/1", "60/2", "60/3", "60/4", "60/5"], "Unfinished"])
    }))

  test("A run starts again although the deploy that stops it also moves the job", ({ at, host, starts }) =>
    Effect.gen(function*() {
      const { shutDown } = yield* host({ work: Effect.never, recover: true })
      yield* Effect.all([at(61), shutDown, host({ when: "0 3 * * *", recover: true }), at(70)])
      assert.deepStrictEqual(starts, ["60/1", "60/2"])
    }))

  test("A newer tick replaces a repeat", (fleet) =>
    Effect.gen(function*() {
      const { shutDown } = yield* running(fleet, { work: Effect.never })
      yield* Effect.all([fleet.at(122), shutDown, fleet.at(130)])
      assert.deepStrictEqual(fleet.starts, ["60/1", "120/1"])
      assert.include(fleet.lines(), "did not finish, and is not repeated: tick 00:01:00")
    }))
})

test("After a loss in an uninterruptible step, the forks stop at once, and `assertHeld` stops the next step", (fleet) =>
  Effect.gen(function*() {
    const written: Array<string> = []
    const write = (what: string) => Effect.sync(() => written.push(what))
    const fork = Effect.forkChild(Effect.delay(write("fork"), "5 seconds"))
    yield* running(fleet, { work: Effect.all([fork, deaf(10), Dlock.assertHeld(fleet.key), write("next")]) })
    yield* Effect.all([fleet.loseLock, fleet.at(80)])
    assert.deepStrictEqual([written, fleet.starts], [[], ["60/1", "60/2"]])
  }))

describe.concurrent("storing the end", () => {
  test("A shutdown while the start is being stored leaves the tick to the next process", (fleet) =>
    Effect.gen(function*() {
      const { shutDown } = yield* fleet.host({
        onAdvance: (send, offer) => offer?.state === "Running" ? Effect.tap(send, () => Effect.sleep(2_000)) : send
      })
      yield* Effect.all([fleet.at(61), shutDown, fleet.at(63)])
      assert.deepStrictEqual([fleet.starts, yield* fleet.state, yield* fleet.isLocked], [[], "Stopped", false])
      yield* Effect.all([fleet.host(), fleet.at(65)])
      assert.deepStrictEqual([fleet.starts, fleet.lines()], [["60/1"], []])
    }))

  test("A shutdown in an outage waits for one timeout", ({ at, host }) =>
    Effect.gen(function*() {
      const { link, shutDown } = yield* host({ work: Effect.never, ttl: "1 minute" })
      yield* at(61)
      Object.assign(link, { isCut: true, timeoutMillis: 5_000 })
      const closing = yield* Effect.tap(shutDown, () => at(66))
      const hasClosed = Edition.hasEnded(closing)
      link.isCut = false
      yield* at(80)
      assert.isTrue(hasClosed)
    }))

  test("The lock is kept until it is stored, and a shutdown tries once more", (fleet) =>
    Effect.gen(function*() {
      let tries = 0
      const { shutDown } = yield* running(fleet, {
        onAdvance: (send, offer) => offer?.state === "Succeeded" && ++tries ? storeError() : send
      })
      yield* fleet.at(80)
      assert.deepStrictEqual([fleet.starts, yield* fleet.isLocked], [["60/1"], true])
      tries = 0
      yield* Fiber.join(yield* shutDown)
      assert.deepStrictEqual([tries, yield* fleet.isLocked], [1, false])
    }))

  test("It is stored after an outage that has cost the lock", ({ at, host, starts, state }) =>
    Effect.gen(function*() {
      const { link } = yield* host({ work: Effect.sleep(1_500), recover: true })
      yield* at(61)
      link.isCut = true
      yield* at(80)
      link.isCut = false
      yield* at(90)
      assert.deepStrictEqual([starts, yield* state], [["60/1"], "Succeeded"])
    }))

  test("A shutdown waits for a job that hangs only until `maxRun` frees the key", (fleet) =>
    Effect.gen(function*() {
      const closing = yield* (yield* running(fleet, { work: deaf(20), maxRun: "5 seconds", recover: false })).shutDown
      yield* Effect.all([fleet.at(68), Fiber.join(closing)])
      assert.deepStrictEqual([yield* fleet.state, yield* fleet.isLocked], ["Stopped", false])
    }))

  test("A run whose finalizer outlasts that wait has not succeeded, so `recover` repeats it", (fleet) =>
    Effect.gen(function*() {
      yield* (yield* running(fleet, { work: slowFinalizer, maxRun: "5 seconds" })).shutDown
      yield* fleet.at(90)
      assert.deepStrictEqual(fleet.starts, ["60/1", "60/2"])
    }))
})

test("A job runs inside its lock, and its scope and its forks end before the release", (fleet) =>
  Effect.gen(function*() {
    const seen: Array<unknown> = []
    const note = Effect.map(Effect.orDie(Effect.delay(fleet.isLocked, 1_000)), (isLocked) => seen.push(isLocked))
    const work = Effect.gen(function*() {
      yield* Effect.all([Effect.addFinalizer(() => note), Effect.forkChild(Effect.ensuring(Effect.never, note))])
      yield* Effect.catchDefect(
        Dlock.lock(fleet.key),
        (defect) => Effect.succeed(seen.push(/its own key/.test(`${defect}`)))
      )
    })
    yield* Effect.all([fleet.host({ work }), fleet.at(70)])
    assert.deepStrictEqual(seen, [true, true, true])
  }))
