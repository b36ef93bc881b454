/** Rounds that ignore their cancellation: with Effect under `TestClock`, and with promises under fake timers. */
import * as Edition from "#edition"
import * as TestEdition from "#test-edition"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { onTestFinished } from "vitest"
import { Dlock, DlockPromise, Singleton } from "../../../src/index.js"
import { runForkedFibers } from "../../support/until.js"

/** With the default ttl, a hung round is left behind after 40 seconds. The pause after any failure is 5. */
const pace = { every: "5 seconds", maxRun: "30 seconds" } as const
const cronOptions = { maxRun: "30 seconds", recover: false } as const

type Kind = "leader" | "cron"

interface Process {
  /** Lets everything that is due run. */
  readonly pass: (millis: number) => Promise<unknown>
  readonly close: () => Promise<unknown>
}

type Start = (
  kind: Kind,
  query: () => Promise<void>,
  log: (line: string) => void,
  fork: Edition.Start<never>
) => Process

const withEffect: Start = (kind, query, log, fork) => {
  const run = (effect: Effect.Effect<unknown>) => Effect.runPromise(Fiber.join(fork(effect)))
  const job = Effect.uninterruptible(Effect.tryPromise(query))
  const layer = kind === "leader" ? Singleton.layer("k", job, pace) : Singleton.cron("k", "* * * * *", job, cronOptions)
  const main = Layer.launch(Layer.provide(layer, Dlock.layerMemory))
  const fiber = fork(main.pipe(TestEdition.loggedTo(({ message }) => log(String(message)))))
  return {
    pass: (millis) => run(Effect.andThen(TestClock.adjust(millis), runForkedFibers)),
    close: () => run(Fiber.interrupt(fiber))
  }
}

const withPromises: Start = (kind, query, log) => {
  vi.useFakeTimers({ now: 0 })
  onTestFinished(() => void vi.useRealTimers())
  const locks = DlockPromise.make(Dlock.layerMemory, { logger: { info: log, warn: log, error: log } })
  if (kind === "leader") locks.leader("k", query, pace)
  else locks.cron("k", "* * * * *", query, cronOptions)
  return { pass: (millis) => vi.advanceTimersByTimeAsync(millis), close: () => locks.close() }
}

describe.each([["Effect", withEffect], ["promises", withPromises]])("G119: Hung rounds with %s", (_, start) => {
  /** Each query hangs until the test settles it. All times are in seconds. */
  const setup = (kind: Kind, fork: Edition.Start<never>) => {
    const starts: Array<number> = []
    const queries: Array<PromiseWithResolvers<void>> = []
    const lines: Array<string> = []
    let now = 0
    const query = () => {
      const pending = Promise.withResolvers<void>()
      starts.push(now)
      queries.push(pending)
      return pending.promise
    }
    const { close, pass } = start(kind, query, (line) => void lines.push(line), fork)
    const passUntil = async (end: number) => {
      await pass(0)
      while (now < end) {
        now += 5
        await pass(5_000)
      }
    }
    onTestFinished(async () => {
      const closed = close()
      for (const { resolve } of queries) resolve()
      await pass(5_000)
      await closed
    })
    const pauses = () => lines.flatMap((line) => line.match(/A singleton pauses.*/) ?? [])
    return { close, passUntil, pauses, queries, starts }
  }

  const test = (name: string, body: (world: ReturnType<typeof setup>) => Promise<void>, kind: Kind = "leader") =>
    it.effect(name, () => Effect.withFiber((fiber) => Effect.promise(() => body(setup(kind, Edition.starter(fiber))))))

  test("The first costs no wait", async ({ passUntil, pauses, starts }) => {
    await passUntil(80)
    assert.deepStrictEqual(starts, [0, 45])
    assert.isEmpty(pauses())
  })

  test("After the second, the process pauses for 20 seconds, and logs what is left of them", async ({ passUntil, pauses, starts }) => {
    await passUntil(110)
    assert.deepStrictEqual(starts, [0, 45, 85 + 20])
    assert.deepStrictEqual(pauses(), [`A singleton pauses for up to 15s, because 2 cancelled rounds still hang: "k"`])
  })

  for (const settle of ["resolve", "reject"] as const) {
    test(`The pause ends when the promise of the latest round ${settle}s`, async ({ passUntil, queries, starts }) => {
      await passUntil(95)
      queries[1]![settle]()
      await passUntil(110)
      assert.deepStrictEqual(starts, [0, 45, 95])
    })
  }

  test("The end of an earlier round does not end the pause, but shortens the next one", async ({ passUntil, queries, starts }) => {
    await passUntil(95)
    queries[0]!.resolve()
    await passUntil(170)
    assert.deepStrictEqual(starts, [0, 45, 105, 145 + 20])
  })

  test("The pause grows to 10 minutes and no further, so ten rounds pile up in an hour", async ({ passUntil, starts }) => {
    await passUntil(3_800)
    const pauses = starts.slice(1).map((at, i) => at - starts[i]! - 40)
    assert.deepStrictEqual(pauses, [5, 20, 80, 320, 600, 600, 600, 600, 600])
  })

  test("A success resets the pause, although the earlier rounds still hang", async ({ passUntil, queries, starts }) => {
    await passUntil(230)
    queries[3]!.resolve()
    await passUntil(350)
    assert.deepStrictEqual(starts, [0, 45, 105, 225, 235, 275 + 5, 320 + 20])
  })

  test("A round that fails neither resets the pause nor costs one", async ({ passUntil, queries, starts }) => {
    await passUntil(110)
    queries[2]!.reject(new Error("no disk"))
    await passUntil(240)
    assert.deepStrictEqual(starts, [0, 45, 105, 110 + 5, 155 + 80])
  })

  test("A shutdown ends the pause", async ({ close, passUntil, pauses, starts }) => {
    await passUntil(700)
    assert.include(pauses().at(-1), "up to 9m 55s, because 5 cancelled rounds")
    const onClosed = vi.fn()
    void close().then(onClosed)
    await passUntil(700)
    assert.lengthOf(onClosed.mock.calls, 1)
    await passUntil(1_300)
    assert.lengthOf(starts, 5)
  })

  test("A cron job does not wait for its hung runs", async ({ passUntil, pauses, starts }) => {
    await passUntil(390)
    assert.deepStrictEqual(starts.map((at) => Math.floor(at / 60)), [1, 2, 3, 4, 5, 6])
    assert.isEmpty(pauses())
  }, "cron")
})
