/** `fanout.maxRun` with promises. */
import { DlockPromise } from "effect-dlock"
import { assert, it, vi } from "vitest"
import { redisUrl } from "../../support/needs.js"
import { rejectionOf } from "./support.js"

const hang = () => new Promise<never>(() => {})

const quiet = () => ({ info: vi.fn(), warn: vi.fn(), error: vi.fn() })

it("G97: The instance's `fanout.maxRun` cancels a job", async () => {
  await using locks = DlockPromise.make({ url: redisUrl(), fanout: { maxRun: "50ms" as "50 millis" }, logger: quiet() })
  const error = await rejectionOf(locks.fanout(crypto.randomUUID(), hang))
  assert.include(error, { _tag: "FanoutError", reason: "Interrupted" })
})
