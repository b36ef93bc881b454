/** Tests mock this module to skip their own sleeps. */
import { assert, it, vi } from "vitest"

vi.mock("node:timers/promises", () => ({ setTimeout: () => Promise.resolve(), scheduler: undefined }))

it("The library loads, and waits for no real time, if a test has mocked `node:timers/promises`", async () => {
  const { waitRealTime } = await import("../../../src/internal/runtime/eventLoop.js")
  const waited = waitRealTime(1, new AbortController().signal)
  assert.strictEqual(await Promise.race([waited, Promise.resolve("pending")]), "pending")
})
