/** Where the log lines go without the option `logger`. */
import * as TestEdition from "#test-edition"
import { afterEach, assert, it, vi } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import { manualJob, rejectionOf } from "./support.js"

afterEach(() => void vi.restoreAllMocks())

/** Returns what the console gets for each stream, while a job throws after the loss of its lock. */
const printedWith = async (layer: Layer.Layer<Dlock.Dlock>, options?: object) => {
  const [stdout, stderr] = (["log", "error"] as const).map((name) =>
    vi.spyOn(console, name).mockImplementation(() => {}).mock
  )
  await using locks = DlockPromise.make(layer)
  const job = manualJob()
  const failed = rejectionOf(locks.withLock("k", job.run, options))
  const signal = await job.started
  signal.addEventListener("abort", () => job.reject(new Error("broken")))
  await locks.forceRelease("k")
  await failed
  return { stdout: stdout!.calls.join("\n"), stderr: stderr!.calls.join("\n") }
}

it("The lines go to standard error in Effect's format, also those about unknown options", async () => {
  const { stderr, stdout } = await printedWith(Dlock.layerMemory, { retryCount: 3 })
  assert.strictEqual(stdout, "")
  assert.match(stderr, /WARN.*retryCount/)
  assert.match(stderr, /WARN.*A job threw after it was told to stop/)
})

it("A logger in the layer gets the lines instead", async () => {
  const lines: Array<unknown> = []
  const logger = TestEdition.layerLogger((message) => lines.push(message))
  assert.deepStrictEqual(await printedWith(Layer.provideMerge(Dlock.layerMemory, logger)), { stdout: "", stderr: "" })
  assert.include(lines.join(), "A job threw")
})

it("A logger of Effect in the layer still prints to standard output", async () => {
  // Each edition has only one of these names.
  const { consolePretty, json, layer } = Object(Logger)
  const logger: Layer.Layer<never> = json ?? layer([consolePretty()])
  const { stderr, stdout } = await printedWith(Layer.provideMerge(Dlock.layerMemory, logger))
  assert.include(stdout, "A job threw")
  assert.strictEqual(stderr, "")
})
