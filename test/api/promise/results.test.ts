/** A job whose result has yet to do the work would count as a success, and that work would run without the lock. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { isHeld, rejectionOf } from "./support.js"

const forms: Record<string, (locks: DlockPromise.Instance, job: () => unknown) => Promise<unknown>> = {
  withLock: (locks, job) => locks.withLock("k", job),
  withPermits: (locks, job) => locks.semaphore("k", { permits: 1 }).withPermits(1, job),
  singleton: (locks, job) => locks.singleton("k", job),
  fanout: (locks, job) => locks.fanout("k", job)
}

const unfinished: ReadonlyArray<readonly [() => unknown, string]> = [
  [() => Effect.sync(() => 1), "an effect, which nothing runs. Run it inside the job"],
  [async () => Effect.sleep(1), "an effect, which nothing runs. Run it inside the job"],
  [function*() {}, "a generator, whose steps would run after the job. Iterate it inside the job"],
  [async function*() {}, "a generator, whose steps would run after the job. Iterate it inside the job"]
]

it.for(Object.entries(forms))("`%s` refuses an effect or a generator as its result", async ([name, form]) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  for (const [job, words] of unfinished) {
    const error = await rejectionOf(form(locks, job))
    assert.instanceOf(error, TypeError)
    assert.include(String(error), `the job of \`${name}\` has returned ${words}`)
    assert.isFalse(await isHeld(locks, "k"))
  }
})

it.for<readonly [string, () => unknown]>([
  ["a successful `Exit`", () => Effect.runSyncExit(Effect.void)],
  ["a failed `Exit`", () => Effect.runSyncExit(Effect.fail("refused"))],
  ["a `Fiber`", () => Effect.runFork(Effect.void)],
  ["a `ManagedRuntime`", () => ManagedRuntime.make(Layer.empty)],
  ["an iterator", () => new Map([[1, 2]]).entries()],
  ["a `Response`", () => new Response("body")],
  ["`null`", () => null]
])("A job can return %s", async ([, make]) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const result = make()
  assert.strictEqual(await locks.withLock("k", () => result), result)
})
