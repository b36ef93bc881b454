/** `fanout.maxRun` and the warning about a hung job, with promises and on fake timers. */
import { Dlock, DlockPromise } from "effect-dlock"
import { afterEach, assert, it, vi } from "vitest"
import { redisUrl } from "../../support/needs.js"
import { rejectionOf } from "./support.js"

const hang = () => new Promise<never>(() => {})

const quiet = () => ({ info: vi.fn(), warn: vi.fn(), error: vi.fn() })

afterEach(() => void vi.useRealTimers())

it("G97: The instance's `fanout.maxRun` cancels a job", async () => {
  await using locks = DlockPromise.make({ url: redisUrl(), fanout: { maxRun: "50ms" as "50 millis" }, logger: quiet() })
  const error = await rejectionOf(locks.fanout(crypto.randomUUID(), hang))
  assert.include(error, { _tag: "FanoutError", reason: "Interrupted" })
})

it("G44: The instance's logger hears of a job on which callers keep giving up", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date", "hrtime"] })
  const logger = quiet()
  const locks = DlockPromise.make(Dlock.layerMemory, { logger })
  const job = ({ signal }: DlockPromise.FanoutContext) => new Promise((end) => signal.addEventListener("abort", end))
  for (let second = 0; second < 65; second++) {
    const controller = new AbortController()
    setTimeout(() => controller.abort(), 2_000)
    void rejectionOf(locks.fanout("k", job, { signal: controller.signal }))
    await vi.advanceTimersByTimeAsync(1_000)
  }
  await vi.advanceTimersByTimeAsync(2_000)
  vi.useRealTimers()
  await locks.close()
  assert.lengthOf(logger.warn.mock.calls, 1)
  assert.match(String(logger.warn.mock.calls[0]), /The shared job "k" may hang/)
})
