/** What "Deadlocks" in docs/locks-in-depth.md says of two promise jobs that nest two locks in opposite order. */
import { assert, it } from "@effect/vitest"
import type { DlockPromise } from "../../../src/index.js"
import { World } from "./search.js"

interface Remedy {
  readonly limits?: DlockPromise.LockOptions
  /** Whether the inner call opts out of ending with the outer job's lock. */
  readonly optsOut?: boolean
  readonly asksRelease?: boolean
  /** How long each job works before it asks for its second lock. */
  readonly workMillis?: number
}

const play = async ({ asksRelease, limits, optsOut, workMillis = 500 }: Remedy) => {
  const world = new World()
  const [one, two, operator] = [await world.instance("a"), await world.instance("b"), await world.process("c")]
  let [running, most, ended] = [0, 0, 0]
  const inner = async () => {
    most = Math.max(most, ++running)
    await world.sleep(300)
    running--
  }
  const transfer = (locks: DlockPromise.Instance, from: string, to: string) =>
    locks.withLock(from, async () => {
      await world.sleep(workMillis)
      await locks.withLock(to, inner, { ...limits, ...optsOut && { abortJob: false } })
    }, limits).catch(() => {}).then(() => ended++)
  void Promise.all([transfer(one, "a", "b"), transfer(two, "b", "a")])
  await world.elapse(2_000)
  if (asksRelease) world.fork(operator.askRelease("a"))
  await world.elapse(20_000)
  return ended < 2 ? "deadlock" : most > 1 ? "overlap" : "cured"
}

it.for<[Remedy, string]>([
  [{}, "deadlock"],
  [{ limits: { maxHold: 4_000 } }, "cured"],
  [{ limits: { maxHold: 4_000 }, optsOut: true }, "overlap"],
  [{ asksRelease: true }, "cured"],
  [{ asksRelease: true, optsOut: true }, "deadlock"],
  [{ limits: { wait: 3_000, maxHold: 4_000 } }, "cured"],
  [{ limits: { wait: 3_000, maxHold: 4_000 }, workMillis: 1_500 }, "cured"]
])("With %j, the result is: %s", async ([remedy, result]) => assert.strictEqual(await play(remedy), result))
