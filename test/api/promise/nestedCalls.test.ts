/** What becomes of the calls inside a job when that job loses its lock, or is stopped for another reason. */
import { assert, describe, it } from "@effect/vitest"
import { DlockPromise } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { ttl, World } from "../lifetime/search.js"
import { manualJob, untilAborted } from "./support.js"

type Locks = DlockPromise.Instance
type Job = (context: { readonly signal: AbortSignal }) => Promise<unknown>

const begin = async () => {
  const world = new World()
  const [locks, operator] = [await world.instance("a"), await world.instance("operator")]
  /** What the promise resolves or rejects with. */
  const outcomeOf = async (promise: Promise<unknown>, millis = 1_000): Promise<unknown> => {
    let hasSettled = false
    const outcome = promise.catch((error: unknown) => error).finally(() => hasSettled = true)
    await world.elapse(millis, () => hasSettled)
    assert.isTrue(hasSettled, `settles within ${millis} ms`)
    return outcome
  }
  /** Starts a job that makes these calls and waits for them, and returns once they are under way. */
  const inside = async (outer: (job: Job) => unknown, calls: Job) => {
    const result = await new Promise<{ readonly signal: AbortSignal; readonly outcome: Promise<unknown> }>(
      (resolve) => {
        let hasStarted = false
        void Promise.allSettled([outer(async (context) => {
          if (hasStarted) return
          hasStarted = true
          const outcome = calls(context).catch((error: unknown) => error)
          resolve({ signal: context.signal, outcome })
          await outcome
        })])
        void world.elapse(61_000, () => hasStarted)
      }
    )
    await world.elapse(10)
    return result
  }
  const lose = (kind?: "semaphore") => outcomeOf(operator.forceRelease("outer", kind))
  return { world, locks, operator, outcomeOf, inside, lose }
}

const using = async (acquired: Promise<DlockPromise.LockHandle>, job: Job) => {
  const lock = await acquired
  const result = await job(lock)
  await lock.release()
  return result
}

const returnsEarly: Job = ({ signal }) => untilAborted(signal).then(() => "half done")

const assertLost = (error: unknown, reason: DlockPromise.LockLostError["reason"] = "Revoked") => {
  assert.instanceOf(error, DlockPromise.LockLostError)
  assert.deepInclude(error, { keys: ["outer"], reason })
}

const outers = {
  lock: (locks) => (job) => locks.withLock("outer", job),
  permits: (locks) => (job) => locks.semaphore("outer", { permits: 2 }).withPermits(1, job),
  handle: (locks) => (job) => using(locks.acquire("outer"), job),
  leader: (locks) => (job) => locks.singleton("outer", job),
  cron: (locks) => (job) => locks.cron("outer", "* * * * *", job, plainCron)
} satisfies Record<string, (locks: Locks) => (job: Job) => unknown>

const inners: Record<string, (locks: Locks, job: Job, options: { signal?: AbortSignal }) => Promise<unknown>> = {
  withLock: (locks, job, options) => locks.withLock("inner", job, options),
  withPermits: (locks, job, options) => locks.semaphore("inner", { permits: 1 }).withPermits(1, job, options),
  acquire: (locks, job, options) => using(locks.acquire("inner", options), job),
  singleton: (locks, job, options) => locks.singleton("inner", job, options)
}

describe.each(Object.entries(outers))("inside a lost %s", (name, outer) => {
  const kind = name === "permits" ? "semaphore" : undefined
  /** Only its signal shows that a call is made under a handle. */
  const optionsOf = (signal: AbortSignal) => name === "handle" ? { signal } : {}

  it.for(Object.entries(inners))(
    "G116, R84: `%s` is aborted, and rejects although its job returns",
    async ([, inner]) => {
      const { inside, locks, lose, outcomeOf } = await begin()
      const job = manualJob<string>()
      const { outcome } = await inside(outer(locks), ({ signal }) => inner(locks, job.run, optionsOf(signal)))
      await lose(kind)
      const signal = await job.started
      await outcomeOf(untilAborted(signal))
      assertLost(signal.reason)
      job.resolve("half done")
      assertLost(await outcomeOf(outcome))
    }
  )

  it("G116, R84: A waiting call rejects, and leaves its queue", async () => {
    const { inside, locks, lose, operator, outcomeOf, world } = await begin()
    await outcomeOf(operator.acquire("inner"))
    const { outcome } = await inside(
      outer(locks),
      ({ signal }) => locks.withLock("inner", () => "ran", optionsOf(signal))
    )
    assert.propertyVal(await outcomeOf(operator.inspect("inner")), "waiting", 1)
    await lose(kind)
    assertLost(await outcomeOf(outcome))
    await world.elapse(10)
    assert.propertyVal(await outcomeOf(operator.inspect("inner")), "waiting", 0)
  })

  it("R84: `abortJob: false` lets a job finish", async () => {
    const { inside, locks, lose, outcomeOf, world } = await begin()
    const job: Job = ({ signal }) => world.sleep(500).then(() => signal.aborted)
    const { outcome, signal } = await inside(
      outer(locks),
      ({ signal }) => locks.withLock("inner", job, { ...optionsOf(signal), abortJob: false })
    )
    await lose(kind)
    assert.deepStrictEqual([await outcomeOf(outcome), signal.aborted], [false, true])
  })

  it("R84: A later call, such as a refund, runs normally", async () => {
    const { inside, locks, lose, outcomeOf, world } = await begin()
    const refund: Job = ({ signal }) => world.sleep(100).then(() => signal.aborted ? "aborted" : "refunded")
    const { outcome } = await inside(
      outer(locks),
      ({ signal }) =>
        locks.withLock("inner", returnsEarly, optionsOf(signal)).catch(() => locks.withLock("inner", refund))
    )
    await lose(kind)
    assert.strictEqual(await outcomeOf(outcome), "refunded")
  })
})

it("G116, R84: The loss reaches every level, and each keeps its key until its job has ended", async () => {
  const { inside, locks, lose, operator, outcomeOf, world } = await begin()
  const job = manualJob()
  const { outcome } = await inside(
    outers.lock(locks),
    () => locks.withLock("middle", () => locks.withLock("inner", job.run))
  )
  await lose()
  await world.elapse(2 * ttl)
  assertLost((await job.started).reason)
  const attempt = () => outcomeOf(operator.withLockIfAvailable("inner", () => {}))
  assert.propertyVal(await attempt(), "acquired", false)
  job.resolve()
  assertLost(await outcomeOf(outcome))
  assert.propertyVal(await attempt(), "acquired", true)
})

const limited: Record<string, (locks: Locks, job: Job) => unknown> = {
  "cron job": (locks, job) => locks.cron("outer", "* * * * *", job, { maxRun: 500, recover: false }),
  "round": (locks, job) => locks.leader("outer", job, { every: "1 hour", maxRun: 500 }),
  "shared job": (locks, job) => locks.fanout("outer", job, { maxRun: 500 })
}

describe.each(Object.entries(limited))("the `maxRun` of a %s", (kind, outer) => {
  it("G116, R84: It counts as a loss, because the job's key passes on", async () => {
    const { inside, locks, outcomeOf } = await begin()
    const { outcome, signal } = await inside((job) => outer(locks, job), () => locks.withLock("inner", returnsEarly))
    assert.strictEqual(await outcomeOf(outcome), signal.reason)
    assert.strictEqual(String(signal.reason), `TimeoutError: The ${kind} must stop, because it exceeded \`maxRun\``)
  })

  it("R84: It spares a job with `abortJob: false`, and a later refund", async () => {
    const { inside, locks, outcomeOf, world } = await begin()
    const step: Job = ({ signal }) => world.sleep(600).then(() => signal.aborted)
    const { outcome } = await inside((job) => outer(locks, job), async () => [
      await locks.withLock("payment", step, { abortJob: false }),
      await locks.withLock("refund", step)
    ])
    assert.deepStrictEqual(await outcomeOf(outcome, 2_000), [false, false])
  })
})

it("G116, R84: A `maxRun` that passes during a shutdown still stops the inner calls", async () => {
  const { inside, locks, outcomeOf } = await begin()
  const { outcome } = await inside(
    (job) => limited["cron job"]!(locks, job),
    () => locks.withLock("inner", returnsEarly)
  )
  void locks.close()
  assert.propertyVal(await outcomeOf(outcome), "name", "TimeoutError")
})

it.for(["cron job", "round"])("R72, G119: A %s that ignores its `maxRun` is left behind, and logged", async (kind) => {
  const { inside, locks, world } = await begin()
  await inside((job) => limited[kind]!(locks, job), manualJob().run)
  await world.elapse(500 + ttl)
  assert.lengthOf(world.logged(`A cancelled ${kind} is still running, and its key passes on: "outer"`), 1)
})

it("R84: Background work of a shared job that has returned outlasts its `maxRun`", async () => {
  const { locks, outcomeOf, world } = await begin()
  const step: Job = ({ signal }) => world.sleep(600).then(() => signal.aborted)
  let work: Promise<unknown> | undefined
  await outcomeOf(locks.fanout("outer", () => void (work = locks.withLock("inner", step)), { maxRun: 100 }))
  assert.isFalse(await outcomeOf(work!))
})

it("G116, R84: The caller's timeout is no loss, and does not hide one that follows", async () => {
  const { inside, locks, lose, outcomeOf, world } = await begin()
  const [request, job] = [new AbortController(), manualJob()]
  const { outcome, signal } = await inside(
    (job) => locks.withLock("outer", job, { signal: request.signal, abortJob: true }),
    () => locks.withLock("inner", job.run)
  )
  request.abort(new DOMException("too slow", "TimeoutError"))
  await world.elapse(100)
  assert.deepStrictEqual([signal.aborted, (await job.started).aborted], [true, false])
  await lose()
  job.resolve()
  assertLost(await outcomeOf(outcome))
})

it.for(["close of a leader", "close of a cron job", "stop of a cron job"])("R84: The %s is no loss", async (how) => {
  const { inside, locks, outcomeOf, world } = await begin()
  let end = locks.close
  const cron = (job: Job) => {
    const { stop } = locks.cron("outer", "* * * * *", job, plainCron)
    if (how.startsWith("stop")) end = stop
  }
  const { outcome, signal } = await inside(
    how.endsWith("leader") ? outers.leader(locks) : cron,
    () => locks.withLock("inner", ({ signal }) => world.sleep(500).then(() => signal.aborted))
  )
  await outcomeOf(end())
  assert.deepStrictEqual([await outcomeOf(outcome), signal.aborted], [false, true])
})

it("R84: A call whose job has ended before the loss resolves, although it is still releasing", async () => {
  const { inside, locks, outcomeOf, world } = await begin()
  const job = manualJob<string>()
  const { outcome, signal } = await inside(
    (job) => locks.withLock("outer", job, { maxHold: 100 }),
    () => locks.withLock("inner", job.run)
  )
  let wasLostFirst = false
  void outcome.then(() => wasLostFirst = signal.aborted)
  world.offline.add("a")
  job.resolve("done")
  assert.deepStrictEqual([await outcomeOf(outcome, 10_000), wasLostFirst], ["done", true])
})

it("R84: A call that outlives the job around it is left alone", async () => {
  const { locks, outcomeOf, world } = await begin()
  const job: Job = ({ signal }) => world.sleep(2 * ttl).then(() => signal.aborted)
  const calls: Array<Promise<unknown>> = []
  await outcomeOf(locks.withLock("outer", () => void calls.push(locks.withLock("inner", job))))
  assert.deepStrictEqual(await outcomeOf(Promise.all(calls), 3 * ttl), [false])
})

it("R84: `fanout` goes on, because its job belongs to all of its callers", async () => {
  const { inside, locks, lose, outcomeOf, world } = await begin()
  const { outcome, signal } = await inside(
    outers.lock(locks),
    () => locks.fanout("id", ({ signal }) => world.sleep(500).then(() => signal.aborted))
  )
  await lose()
  assert.deepStrictEqual([await outcomeOf(outcome), signal.aborted], [false, true])
})

describe("a signal that is read while no timer can fire", () => {
  const reads: Record<string, (signal: AbortSignal) => boolean> = {
    aborted: (signal) => signal.aborted,
    throwIfAborted: (signal) => {
      try {
        signal.throwIfAborted()
        return false
      } catch (error) {
        return error === signal.reason
      }
    }
  }

  const nested: typeof outers.lock = (locks) => (job) =>
    locks.withLock("outer", () => locks.withLock("inner", job, { ttl: 10 * ttl }))
  const underHandle: typeof outers.lock = (locks) => (job) =>
    using(locks.acquire("outer"), ({ signal }) => locks.withLock("inner", job, { ttl: 10 * ttl, signal }))

  for (const [member, read] of Object.entries(reads)) {
    it.for(Object.entries({ ...outers, "nested job": nested, "job under a handle": underHandle }))(
      `R23: \`${member}\` of a %s shows that the lease has expired`,
      async ([, outer]) => {
        const { inside, locks, outcomeOf, world } = await begin()
        const { outcome, signal } = await inside(
          outer(locks),
          async ({ signal }) =>
            [ttl / 2, ttl / 2].map((millis) => {
              world.now += millis
              return read(signal)
            })
        )
        assert.deepStrictEqual(await outcomeOf(outcome), [false, true])
        assertLost(signal.reason, "Expired")
      }
    )
  }

  it("It is still an `AbortSignal`, and tells its listeners", async () => {
    const { inside, locks, outcomeOf, world } = await begin()
    const { outcome, signal } = await inside(outers.lock(locks), async ({ signal }) => {
      const followers = [AbortSignal.any([signal]), new Request("http://localhost", { signal }).signal]
      world.now += ttl
      return [signal, ...followers].map(({ aborted }) => aborted)
    })
    assert.deepStrictEqual(await outcomeOf(outcome), [true, true, true])
    assert.instanceOf(signal, AbortSignal)
    assert.isEmpty(Object.keys(signal))
  })

  it.for(Object.entries(outers))("That of a %s is not aborted after a normal release", async ([, outer]) => {
    const { inside, locks, world } = await begin()
    const { signal } = await inside(outer(locks), async () => {})
    await world.elapse(2 * ttl)
    assert.isFalse(signal.aborted)
  })

  it("Under 20 levels that pass their signals on, one read looks at the clock at most once for each pair", async () => {
    const { locks, outcomeOf, world } = await begin()
    const countLooks = (signal: AbortSignal) => {
      const { now } = world
      let looks = 0
      Object.defineProperty(world, "now", { get: () => (looks++, now) })
      signal.throwIfAborted()
      Object.defineProperty(world, "now", { value: now, writable: true })
      return looks
    }
    const nest = (depth: number, signal?: AbortSignal): Promise<number> =>
      locks.withLock(`${depth}`, ({ signal }) => depth === 20 ? countLooks(signal) : nest(depth + 1, signal), {
        signal
      })
    const looks = Number(await outcomeOf(nest(1)))
    assert.isAtLeast(looks, 20)
    assert.isAtMost(looks, 20 * 20)
  })
})

describe("`maxHold`", () => {
  const maxHold = 1_000

  /** The call's outcome, and how long after the job was told to stop the next one began. */
  const play = async (ttl: number, cleanUpMillis: number) => {
    const { locks, operator, outcomeOf, world } = await begin()
    let [startedAt, toldAt] = [NaN, NaN]
    const call = locks.withLock("outer", async ({ signal }) => {
      startedAt = world.now
      await untilAborted(signal)
      toldAt = world.now
      await world.sleep(cleanUpMillis)
    }, { maxHold, ttl }).catch((error: unknown) => error)
    await world.elapse(10)
    const delay = Number(await outcomeOf(operator.withLock("outer", () => world.now - toldAt), 20_000))
    assert.closeTo(toldAt - startedAt, maxHold, 5)
    assertLost(await outcomeOf(call, cleanUpMillis), "MaxHold")
    return delay
  }

  it("R85: The key passes on when the job has cleaned up, and the call rejects", async () => {
    assert.closeTo(await play(3_000, 2_500), 2_505, 5)
  })

  it.for([[3_000, 3_000], [60_000, 10_000]] as const)(
    "R85: With a ttl of %i ms, the key of a job that hangs passes on after %i ms",
    async ([ttl, delay]) => assert.closeTo(await play(ttl, 30_000), delay + 5, 5)
  )

  it("G116, R85: It stops the calls inside the job", async () => {
    const { inside, locks, outcomeOf } = await begin()
    const { outcome } = await inside(
      (job) => locks.withLock("outer", job, { maxHold }),
      () => locks.withLock("inner", returnsEarly)
    )
    assertLost(await outcomeOf(outcome, maxHold + 10), "MaxHold")
  })
})

describe("a job that is told to stop while it still holds its key", () => {
  const maxHold = 1_000

  it.for([undefined, false])(
    "R84: Work that others share is spared only by `abortJob: false` (%s)",
    async (abortJob) => {
      const { inside, locks, outcomeOf, world } = await begin()
      const refresh = () => locks.withLock("inner", () => world.sleep(2_000).then(() => "token"), { abortJob })
      let remembered: Promise<string> | undefined
      const token = () => remembered ??= refresh()
      await inside((job) => locks.withLock("outer", job, { maxHold }), token)
      const unrelated = await outcomeOf(token(), 3_000)
      if (abortJob === false) assert.strictEqual(unrelated, "token")
      else assertLost(unrelated, "MaxHold")
    }
  )

  type Work = (locks: Locks, step: (millis: number) => Promise<void>) => Promise<unknown>
  const stepsOf = (millis: number): Work => (locks, step) =>
    locks.withLock("inner", async ({ signal }) => {
      while (!signal.aborted) await step(millis)
    })

  it.for(Object.entries<Work>({
    "Short inner steps": stepsOf(700),
    "Inner steps of over half a `ttl`": stepsOf(5_800),
    "Inner calls without signals": async (locks, step) => {
      while (true) await locks.withLock("inner", () => step(300))
    }
  }))("G116, R85: %s end before the next holder begins", async ([, work]) => {
    const { inside, locks, operator, outcomeOf, world } = await begin()
    let steps = 0
    const step = (millis: number) => world.sleep(millis).then(() => void steps++)
    await inside((job) => locks.withLock("outer", job, { maxHold, ttl: 10_000 }), () => work(locks, step))
    const before = await outcomeOf(operator.withLock("outer", () => steps, { wait: 20_000 }), 20_000)
    await world.elapse(10_000)
    assert.isAbove(steps, 0)
    assert.strictEqual(steps, before)
  })

  it("G116, R84: `askRelease` moves a leader that works under a permit", async () => {
    const { inside, locks, operator, outcomeOf } = await begin()
    await inside(outers.leader(locks), () => locks.semaphore("inner", { permits: 2 }).withPermits(1, returnsEarly))
    const next = operator.withLock("outer", () => "moved")
    await outcomeOf(operator.askRelease("outer"))
    assert.strictEqual(await outcomeOf(next), "moved")
  })

  it("G116, R84: An inner job that returns early on the outer signal does not pass for a success", async () => {
    const { inside, locks, operator, outcomeOf } = await begin()
    const { outcome } = await inside(outers.lock(locks), (outer) => locks.withLock("inner", () => returnsEarly(outer)))
    await outcomeOf(operator.askRelease("outer"))
    assert.instanceOf(await outcomeOf(outcome), DlockPromise.LockLostError)
  })

  it("G116, R85: A queued inner job does not start alongside the next holder", async () => {
    const { inside, locks, operator, outcomeOf, world } = await begin()
    const holder = manualJob()
    void operator.withLock("inner", holder.run)
    await outcomeOf(holder.started)
    let hasRun = false
    await inside((job) => locks.withLock("outer", job, { maxHold }), () => locks.withLock("inner", () => hasRun = true))
    await outcomeOf(operator.withLock("outer", () => holder.resolve()), 2 * maxHold)
    await world.elapse(1_000)
    assert.isFalse(hasRun)
  })
})

describe("work that is not stopped", () => {
  const notesAbort = (world: World): Job => ({ signal }) => world.sleep(500).then(() => signal.aborted)

  it.for<readonly [string, (locks: Locks, job: Job) => Promise<unknown>]>([
    [
      "the calls inside its job",
      (locks, job) => locks.withLock("a", () => locks.withLock("b", job), { abortJob: false })
    ],
    ["a singleton", (locks, job) => locks.singleton("a", job, { abortJob: false })]
  ])("R84: `abortJob: false` also lets %s finish", async ([, call]) => {
    const { inside, locks, lose, outcomeOf, world } = await begin()
    const { outcome } = await inside(outers.lock(locks), () => call(locks, notesAbort(world)))
    await lose()
    assert.isFalse(await outcomeOf(outcome))
  })

  it("R84: The hand-over of a handle is no loss for a job that has its signal", async () => {
    const { locks, outcomeOf, world } = await begin()
    const acquired = locks.acquire("outer")
    await outcomeOf(acquired)
    const handle = await acquired
    const inner = locks.withLock("inner", notesAbort(world), { signal: handle.signal })
    await world.elapse(10)
    await outcomeOf(handle.handOver())
    assert.deepStrictEqual([handle.signal.aborted, await outcomeOf(inner)], [true, false])
  })
})
