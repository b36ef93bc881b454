/** With `abortJob`, the signal of a call also stops its job. */
import { assert, describe, it } from "@effect/vitest"
import { getEventListeners } from "node:events"
import { setImmediate } from "node:timers/promises"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { collectGarbage } from "../../support/garbage.js"
import { untilAborted } from "../promise/support.js"
import { ttl, World } from "./search.js"

type Locks = DlockPromise.Instance
type Job = (context: { readonly signal: AbortSignal }) => Promise<unknown>
type Form = (locks: Locks, job: Job, options: DlockPromise.LockOptions) => Promise<unknown>

const valueOf = (attempt: DlockPromise.Attempt<unknown>) => attempt.acquired && attempt.value

const using = async (
  acquired: Promise<DlockPromise.LockHandle | DlockPromise.MultiLockHandle | undefined>,
  job: Job
) => {
  await using lock = await acquired
  return await job(lock!)
}

const forms: Record<string, Form> = {
  withLock: (locks, job, options) => locks.withLock("k", job, options),
  withLockIfAvailable: (locks, job, options) => locks.withLockIfAvailable("k", job, options).then(valueOf),
  withMulti: (locks, job, options) => locks.withMulti(["k", "l"], job, options),
  "withMulti without keys": (locks, job, options) => locks.withMulti([], job, options),
  acquire: (locks, job, options) => using(locks.acquire("k", options), job),
  tryAcquire: (locks, job, options) => using(locks.tryAcquire("k", options), job),
  acquireMulti: (locks, job, options) => using(locks.acquireMulti(["k", "l"], options), job),
  tryAcquireMulti: (locks, job, options) => using(locks.tryAcquireMulti(["k", "l"], options), job),
  adopt: async (locks, job, options) => using(locks.adopt(await (await locks.acquire("k")).handOver(), options), job)
}

/** These can also get the option from their semaphore or read-write lock. */
const withDefaults = (defaults: Pick<DlockPromise.LockOptions, "abortJob">): Record<string, Form> => {
  const semaphore = (locks: Locks) => locks.semaphore("k", { permits: 2, ...defaults })
  const readWrite = (locks: Locks) => locks.readWriteLock("k", defaults)
  return {
    withPermits: (locks, job, options) => semaphore(locks).withPermits(1, job, options),
    withPermitsIfAvailable: (locks, job, options) =>
      semaphore(locks).withPermitsIfAvailable(1, job, options).then(valueOf),
    "semaphore.acquire": (locks, job, options) => using(semaphore(locks).acquire(1, options), job),
    "semaphore.tryAcquire": (locks, job, options) => using(semaphore(locks).tryAcquire(1, options), job),
    withRead: (locks, job, options) => readWrite(locks).withRead(job, options),
    withWrite: (locks, job, options) => readWrite(locks).withWrite(job, options),
    acquireRead: (locks, job, options) => using(readWrite(locks).acquireRead(options), job),
    acquireWrite: (locks, job, options) => using(readWrite(locks).acquireWrite(options), job)
  }
}

const begin = async () => {
  const [world, warnings] = [new World(), new Array<string>()]
  const warn = (line: string) => void warnings.push(line)
  const locks = await world.instance("a", { logger: { info: warn, warn, error: warn } })
  const finish = async <A>(call: Promise<A>, millis = 1_000): Promise<A> => {
    let hasSettled = false
    void Promise.allSettled([call]).then(() => hasSettled = true)
    await world.elapse(millis, () => hasSettled)
    assert.isTrue(hasSettled, `settles within ${millis} ms`)
    return call
  }
  return { world, locks, finish, warnings, operator: await world.process("operator") }
}

/** Aborts the call's signal during the job. Returns the reason of the job's own signal. */
const reasonInJob = async (form: Form, abortJob: boolean | undefined): Promise<unknown> => {
  const { finish, locks, warnings, world } = await begin()
  const outer = new AbortController()
  const reason = await finish(form(locks, async ({ signal }) => {
    world.timer(10, () => outer.abort("stop"))
    await world.sleep(100)
    return signal.reason
  }, { signal: outer.signal, abortJob }))
  assert.deepStrictEqual([warnings, world.logs, getEventListeners(outer.signal, "abort")], [[], [], []])
  return reason
}

it.for(Object.entries({ ...forms, ...withDefaults({}) }))(
  "G99: The signal of `%s` reaches a started job only with `abortJob`",
  async ([, form]) => {
    assert.strictEqual(await reasonInJob(form, true), "stop")
    assert.isUndefined(await reasonInJob(form, undefined))
  }
)

it.for(Object.entries(withDefaults({ abortJob: true })))("`%s` can override it as a default", async ([, form]) => {
  assert.strictEqual(await reasonInJob(form, undefined), "stop")
  assert.isUndefined(await reasonInJob(form, false))
})

it("G99: The lock is held until the aborted job has settled, and the call rejects with that job's error", async () => {
  const { finish, locks, world } = await begin()
  const [outer, error] = [new AbortController(), new Error("rolled back")]
  const call = locks.withLock("k", async ({ signal }) => {
    outer.abort()
    await untilAborted(signal).then(() => world.sleep(3 * ttl))
    throw error
  }, { signal: outer.signal, abortJob: true }).catch((thrown: unknown) => thrown)
  const next = world.sleep(10).then(() => locks.withLock("k", () => world.now))
  assert.isAbove(await finish(next, 4 * ttl), 3 * ttl)
  assert.strictEqual(await finish(call), error)
})

it("G99: A job starts aborted if another listener has hidden the abort from its waiting call", async () => {
  const { finish, locks, world } = await begin()
  const outer = new AbortController()
  outer.signal.addEventListener("abort", (event) => event.stopImmediatePropagation())
  await finish(locks.acquire("k").then((held) => world.timer(100, () => void held.release())))
  const call = locks.withLock("k", ({ signal }) => signal.reason, { signal: outer.signal, abortJob: true })
  world.timer(10, () => outer.abort("stop"))
  assert.strictEqual(await finish(call), "stop")
})

it("A signal that outlives a job no longer reaches it", async () => {
  const { finish, locks } = await begin()
  const outer = new AbortController()
  const own = await finish(locks.withLock("k", ({ signal }) => signal, { signal: outer.signal, abortJob: true }))
  assert.isEmpty(getEventListeners(outer.signal, "abort"))
  outer.abort()
  assert.isFalse(own.aborted)
})

describe("a job that waits for its signal under an inner lock", () => {
  const hangs = (locks: Locks): Job => ({ signal }) =>
    locks.withLock("inner", (lock) => untilAborted(lock.signal), { signal, abortJob: true })

  it("R72: It ends at the `maxRun` of a cron job, and later ticks run", async () => {
    const { finish, locks, world } = await begin()
    let ended = 0
    locks.cron("k", "*/10 * * * * *", (run) => hangs(locks)(run).finally(() => ended++), {
      maxRun: "1 second",
      recover: false
    })
    await world.elapse(35_000)
    assert.strictEqual(ended, 3)
    await finish(locks.close())
  })

  it("It ends when the instance of its leader closes", async () => {
    const { finish, locks, world } = await begin()
    const leader = locks.singleton("k", hangs(locks))
    await world.elapse(100)
    await finish(Promise.all([locks.close(), leader]))
  })
})

it("The option needs no signal, and an invalid value is rejected", async () => {
  const { finish, locks, warnings } = await begin()
  const options = { abortJob: true, wait: 1_000 }
  await finish(locks.withLock("k", () => {}, options))
  await finish(locks.singleton("k", () => {}, options))
  assert.isEmpty(warnings)
  const invalid = locks.withLock("k", () => {}, Object({ abortJob: "always" })).catch(String)
  assert.match(String(await finish(invalid)), /^TypeError.*`abortJob`/)
})

describe("the warning about work that is still running", () => {
  const outers: Record<string, (locks: Locks, job: Job) => Promise<unknown>> = {
    job: (locks, job) => locks.withLock("outer", job),
    handle: (locks, job) => using(locks.acquire("outer"), job)
  }

  for (const [name, outer] of Object.entries(outers)) {
    it.for(["forceRelease", "askRelease"] as const)(`After \`%s\` of a ${name}, it is logged once`, async (ending) => {
      const { finish, locks, operator, world } = await begin()
      const work = outer(locks, ({ signal }) => locks.withLock("k", () => world.sleep(20_000), { signal }))
      world.timer(100, () => world.fork(operator[ending]("outer")))
      await finish(work.catch(() => {}), 21_000)
      assert.lengthOf(world.logged(`The work under "outer"`, "an ignored signal"), 1)
    })
  }
})

it("A timeout that nothing else refers to ends the call, even after a garbage collection", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const call = locks.withLock("k", async ({ signal }) => {
    await setImmediate()
    collectGarbage()
    await untilAborted(signal)
    throw signal.reason
  }, { signal: AbortSignal.timeout(200), abortJob: true })
  assert.propertyVal(await call.catch((error: unknown) => error), "name", "TimeoutError")
})
