import { mock } from "node:test"
import { assert, it } from "vitest"

it("R73: Turns still pass if the library was loaded under the fake timers of `node:test`", async () => {
  mock.timers.enable({ apis: ["setImmediate"] })
  const { afterTurn } = await import("../../../src/internal/runtime/eventLoop.js").finally(() => mock.timers.reset())
  let hasRun = false
  afterTurn(() => hasRun = true)
  await new Promise((resolve) => setImmediate(resolve))
  assert.isTrue(hasRun)
})
