/** `locks.leader`. The rules that it shares with `Singleton.layer` are tested in ../singleton. */
import { assert, describe, expect, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import { waitFor } from "../../support/until.js"
import { isHeld, manualJob, test, untilAborted } from "./support.js"

const pace = { every: 10, maxRun: "1 minute" } as const

const logged = () => {
  const lines: Array<unknown> = []
  const write = (line: unknown) => lines.push(line)
  const locks = DlockPromise.make(Dlock.layerMemory, { logger: { info: write, warn: write, error: write } })
  return { locks, log: () => lines.join("\n") }
}

describe("leader", () => {
  test("Each round has its own signal, and another process takes over after `stop`", async ({ a, b, key, waiting }) => {
    const signals = new Set<AbortSignal>()
    const first = a.leader(key, ({ signal }) => signals.add(signal), pace)
    await waitFor(() => signals.size >= 3)
    const job = manualJob()
    const second = b.leader(key, job.run, pace)
    await waiting(1)
    await first.stop()
    const signal = await job.started
    const stopped = second.stop()
    await untilAborted(signal)
    assert.isTrue(await isHeld(a, key))
    job.resolve()
    await stopped
    assert.isFalse(await isHeld(a, key))
  })

  test("A job that has returned keeps leading, and its signal tells of the end of each term", async ({ a, b, key }) => {
    const signals: Array<AbortSignal> = []
    a.leader(key, ({ signal }) => signals.push(signal))
    await waitFor(() => signals.length === 1)
    assert.deepStrictEqual([await isHeld(b, key), signals[0]?.aborted], [true, false])
    await b.askRelease(key)
    await waitFor(() => signals.length === 2)
    assert.instanceOf(signals[0]?.reason, DlockPromise.LockLostError)
    await a.close()
    assert.deepStrictEqual([await isHeld(b, key), signals[1]?.aborted], [false, true])
  })

  for (const [form, options] of [["with `every`", pace], ["without `every`", undefined]] as const) {
    it(`A failure is logged, aborts the signal and releases the key, ${form}`, async () => {
      const { locks, log } = logged()
      const job = manualJob()
      locks.leader("k", job.run, options)
      const signal = await job.started
      job.reject(new Error("no disk"))
      await waitFor(() => /A singleton failed.*no disk/s.test(log()))
      assert.deepStrictEqual([signal.aborted, await isHeld(locks, "k")], [true, false])
      await locks.close()
    })

    it(`A shutdown logs what the job throws, unless that is its cancellation, ${form}`, async () => {
      const { locks, log } = logged()
      const [quiet, broken] = [manualJob(), manualJob()]
      locks.leader("quiet", quiet.run, options)
      locks.leader("broken", broken.run, options)
      const [signal, other] = [await quiet.started, await broken.started]
      const closed = locks.close()
      assert.isTrue(signal.aborted)
      quiet.reject(signal.reason)
      await untilAborted(other)
      broken.reject(new Error("no rollback"))
      await closed
      assert.include(log(), "no rollback")
      assert.notMatch(log(), /quiet|locks are closed/)
    })

    it(`\`stop\` inside the job does not wait for it, ${form}`, async () => {
      const { locks, log } = logged()
      const ended = Promise.withResolvers<void>()
      const relay: DlockPromise.LeaderHandle = locks.leader("k", () => relay.stop().then(ended.resolve), options)
      await ended.promise
      await relay.stop()
      assert.deepStrictEqual([await isHeld(locks, "k"), log()], [false, ""])
      await locks.close()
    })
  }

  it("`maxRun` cancels a round and its nested calls, and `close` leaves a hung round behind", async () => {
    const { locks, log } = logged()
    const [job, nested] = [manualJob(), manualJob()]
    const round = (context: DlockPromise.LockContext) =>
      locks.withLock("inner", nested.run).catch(() => {}).then(() => job.run(context))
    locks.leader("k", round, { every: 10, maxRun: 500, ttl: 1_000 })
    await untilAborted(await nested.started)
    nested.resolve()
    assert.propertyVal((await job.started).reason, "name", "TimeoutError")
    await locks.close()
    assert.match(log(), /exceeded `maxRun`.*A cancelled round is still running/s)
  })

  it("G119: No round starts on a lease that has expired while the event loop was blocked", async () => {
    await using locks = logged().locks
    const tokens: Array<number> = []
    // The pause is due before the renewal, so the next round comes before any timer has noticed the expiry.
    const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700)
    const round = ({ fencingToken }: DlockPromise.LockContext) => tokens.push(fencingToken) === 1 && setImmediate(block)
    locks.leader("k", round, { ...pace, ttl: 600 })
    await waitFor(() => tokens.length >= 2)
    assert.notStrictEqual(tokens[1], tokens[0])
  })

  it("It throws for an invalid argument, and after `close`", async () => {
    const { locks } = logged()
    const job = () => {}
    // @ts-expect-error `maxRun` is required
    expect(() => locks.leader("k", job, { every: 1_000 })).toThrow("needs the option `maxRun`")
    // @ts-expect-error `every` is required
    expect(() => locks.leader("k", job, { maxRun: 1_000 })).toThrow("needs the option `every`")
    // @ts-expect-error its handle stops it
    expect(() => locks.leader("k", job, { signal: AbortSignal.abort() })).toThrow("`leader` has no option `signal`")
    // @ts-expect-error the job is missing
    expect(() => locks.leader("k", pace)).toThrow("must be a function")
    expect(() => locks.leader("", job)).toThrow(DlockPromise.InvalidKeyError)
    await locks.close()
    expect(() => locks.leader("k", job)).toThrow("the locks are closed")
  })
})
