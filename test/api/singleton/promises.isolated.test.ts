/** The rules of `locks.leader` that take long, under fake timers. */
import { afterEach, assert, beforeEach, it, vi } from "@effect/vitest"
import { Dlock, DlockPromise } from "../../../src/index.js"

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1000)

const setup = () => {
  const lines: Array<string> = []
  const log = (line: string) => void lines.push(line)
  return { lines, locks: DlockPromise.make(Dlock.layerMemory, { logger: { info: log, warn: log, error: log } }) }
}

it("G119: After a round that never ends, the process leads again", async () => {
  const { lines, locks } = setup()
  let rounds = 0
  locks.leader("k", () => ++rounds === 1 && new Promise(() => {}), { every: "1 second", maxRun: "30 seconds" })
  await pass(44.5)
  assert.strictEqual(rounds, 1)
  assert.include(lines.join(), `A cancelled round is still running, and its key passes on: "k"`)
  await pass(3)
  assert.strictEqual(rounds, 4)
  await locks.close()
})

it("G119: The pause after a failure doubles up to `every`, until a round succeeds", async () => {
  const { locks } = setup()
  const starts: Array<number> = []
  const round = () => assert.strictEqual(starts.push(Date.now()), 5)
  locks.leader("k", round, { every: "25 seconds", maxRun: "1 second" })
  await pass(95)
  await locks.close()
  assert.deepStrictEqual(starts.slice(1).map((at, i) => Math.round((at - starts[i]!) / 1000)), [5, 10, 20, 25, 25, 5])
})

it("Leaders of one instance that share a key get one warning, after a second", async () => {
  const [{ lines, locks }, other] = [setup(), setup()]
  for (const instance of [locks, locks, locks, other.locks]) instance.leader("k", () => {})
  await pass(0.9)
  assert.isEmpty(lines)
  await pass(5)
  await Promise.all([locks.close(), other.locks.close()])
  assert.deepStrictEqual([lines.map((line) => /Two leaders have the key "k"/.test(line)), other.lines], [[true], []])
})

it("A leader that replaces a stopping one gets no such warning", async () => {
  const { lines, locks } = setup()
  let terms = 0
  const add = () => locks.leader("k", () => ++terms === 1 && new Promise((resolve) => setTimeout(resolve, 5_000)))
  const old = add()
  await pass(1)
  void old.stop()
  add()
  await pass(10)
  await locks.close()
  assert.deepStrictEqual([terms, lines], [2, []])
})
