/** G31, R78 (closing): `close()` cancels a `singleton` or a handle in a shared job, and no other process learns of it. */
import { assert } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import { manualJob, rejectionOf, test, untilAborted } from "./support.js"

const cached = { keep: "1 hour" } as const

for (const depth of [0, 2]) {
  test(`R78: A fallback for a cancelled \`singleton\` stays in its process, ${depth} jobs deep`, async (setup) => {
    const { a, b, following, key, waiting } = setup
    const holder = manualJob()
    const held = b.singleton(key, holder.run)
    await holder.started
    const page = (level: number): Promise<string> =>
      a.fanout(
        level === 0 ? key : `${key}:${level}`,
        () => level < depth ? page(level + 1) : a.singleton(key, () => "whole").catch(() => "degraded"),
        cached
      )
    const own = page(0)
    await waiting(1)
    const follower = b.fanout(key, () => "whole", cached)
    await following(1)
    await a.close()
    assert.deepStrictEqual([await own, await follower], ["degraded", "whole"])
    assert.strictEqual(await b.fanout(depth === 0 ? key : `${key}:${depth}`, () => "whole", cached), "whole")
    holder.resolve()
    await held
  })
}

test("R78: The failure of a `singleton` that begins after `close()` stays in its process", async (setup) => {
  const { a, b, following, key } = setup
  const step = manualJob()
  const own = rejectionOf(a.fanout(key, (context) => step.run(context).then(() => a.singleton(key, () => {}))))
  await step.started
  const follower = b.fanout(key, () => "whole")
  await following(1)
  const closed = a.close()
  step.resolve()
  assert.instanceOf(await own, DlockPromise.BackendError)
  assert.strictEqual(await follower, "whole")
  await closed
})

test("R78: A job that ends undisturbed during `close()` is shared and cached", async ({ a, b, key }) => {
  const step = manualJob()
  const own = a.fanout(key, (context) => step.run(context).then(() => a.withLock(key, () => "token")), cached)
  await step.started
  const closed = a.close()
  step.resolve()
  await Promise.all([own, closed])
  assert.strictEqual(await b.fanout(key, () => "another", cached), "token")
})

test("R78: So does what a `singleton` returns when it is told to stop", async ({ a, b, following, key }) => {
  const step = manualJob<string>()
  const own = a.fanout(key, () => a.singleton(key, step.run), cached)
  void step.started.then(untilAborted).then(() => step.resolve("half"))
  await step.started
  const follower = b.fanout(key, () => "whole", cached)
  await following(1)
  await a.close()
  assert.deepStrictEqual([await own, await follower], ["half", "whole"])
})

test("R78: The job of an open instance is cached although it has called a closed one", async ({ a, b, key }) => {
  await b.close()
  await a.fanout(key, () => b.withLock(key, () => {}).then(() => "locked", () => "first"), cached)
  assert.strictEqual(await a.fanout(key, () => "second", cached), "first")
})

for (const end of ["fails", "falls back"] as const) {
  test(`R78: A job that ${end} because \`close()\` has taken its handle away is not shared`, async (setup) => {
    const { a, b, following, key } = setup
    const step = manualJob<string>()
    const job = async () => {
      const lock = await a.acquire(key, { ttl: "1 second" })
      void step.run(lock)
      await untilAborted(lock.signal)
      if (end === "fails") lock.signal.throwIfAborted()
      return "degraded"
    }
    const own = a.fanout(key, job, cached).catch(({ name }: Error) => name)
    await step.started
    const follower = b.fanout(key, () => "whole", cached)
    await following(1)
    await a.close()
    assert.deepStrictEqual([await own, await follower], [end === "fails" ? "LockLostError" : "degraded", "whole"])
    assert.strictEqual(await b.fanout(key, () => "another", cached), "whole")
  })
}
