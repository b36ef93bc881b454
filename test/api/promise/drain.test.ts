/** What `drainTimeout` does to the jobs that `close` still waits for. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "../../../src/index.js"
import { commandTimeout, ttl, World } from "../lifetime/search.js"
import { manualJob, rejectionOf, untilAborted } from "./support.js"

type Locks = DlockPromise.Instance
type Job = (context: { readonly signal: AbortSignal }) => Promise<unknown>

const drainTimeout = 2_000
const keep = "1 hour"

const begin = async (options: DlockPromise.InstanceOptions = { drainTimeout }, ofLayer?: Dlock.Options) => {
  const world = new World()
  const [old, next] = [await world.instance("old", options, ofLayer), await world.instance("next")]
  /** Has what the promise has resolved with, or the tag of its error. */
  const watch = (promise: Promise<unknown>) => {
    const seen: { end?: unknown } = {}
    void promise.then((value) => seen.end = value, (error: { readonly _tag?: string }) => seen.end = error._tag)
    return seen
  }
  /** The old process closes while it leads a shared job that the next one follows. */
  const deploy = async (job: (old: Locks) => Job) => {
    const own = watch(old.fanout("id", job(old), { keep }))
    await world.elapse(10)
    const follower = watch(next.fanout("id", () => "restarted", { keep }))
    await world.elapse(10)
    return { own, follower, closing: watch(old.close().then(() => "closed")) }
  }
  return { world, old, next, watch, deploy }
}

const returnsEarly: Job = ({ signal }) => untilAborted(signal).then(() => "partial")

describe("`drainTimeout`", () => {
  const jobs: Record<string, (old: Locks) => Job> = {
    "throws": () => ({ signal }) => untilAborted(signal).then(() => signal.throwIfAborted()),
    "returns early": () => returnsEarly,
    "has a fallback for its inner lock": (old) => () => old.withLock("inner", returnsEarly).catch(() => "fallback"),
    "has a fallback for an inner shared job": (old) => () => old.fanout("inner", returnsEarly).catch(() => "fallback")
  }
  it.for(Object.entries(jobs))("R78: A follower restarts a shared job that %s", async ([, job]) => {
    const { deploy, world } = await begin()
    const { closing, follower, own } = await deploy(job)
    await world.elapse(drainTimeout - 1)
    assert.deepStrictEqual([own, follower, closing], [{}, {}, {}])
    await world.elapse(50)
    assert.deepStrictEqual([own.end, follower.end, closing.end], ["BackendError", "restarted", "closed"])
  })

  const payments: Record<string, (old: Locks, pay: () => Promise<string>) => Job> = {
    "takes no signal": (_, pay) => pay,
    "has `abortJob: false`": (old, pay) => async ({ signal }) => {
      const receipt = await old.withLock("account", () => old.withLock("card", pay), { abortJob: false })
      signal.throwIfAborted()
      return receipt
    }
  }
  it.for(Object.entries(payments))("R78: A payment that %s is not repeated", async ([, payment]) => {
    const { deploy, world } = await begin()
    const { closing, follower } = await deploy((old) => payment(old, () => world.sleep(5_000).then(() => "paid")))
    await world.elapse(5_100)
    assert.deepStrictEqual([follower.end, closing.end], ["paid", "closed"])
  })

  it("R78: It spares a shared job that a job with `abortJob: false` waits for, and the locks inside that", async () => {
    const { old, watch, world } = await begin()
    const step: Job = ({ signal }) => world.sleep(5_000).then(() => signal.aborted)
    const token: Job = (context) => Promise.all([step(context), old.withLock("refresh", step)])
    const payment = watch(old.withLock("account", () => old.fanout("token", token), { abortJob: false }))
    const other = watch(old.fanout("other", step))
    await world.elapse(10)
    void old.close()
    await world.elapse(5_100)
    assert.deepStrictEqual([payment.end, other.end], [[false, false], "BackendError"])
  })

  it("G99: A job that goes on keeps its lock, and can still make calls", async () => {
    const { next, old, watch, world } = await begin()
    const job = manualJob()
    let refund: unknown
    const own = watch(old.withLock("key", async (context) => {
      await job.run(context)
      refund = await old.withLock("refund", ({ signal }) => !signal.aborted)
    }))
    await world.elapse(10)
    const waiter = watch(next.withLock("key", () => "served"))
    void old.close()
    await world.elapse(drainTimeout + 2 * ttl)
    assert.deepInclude((await job.started).reason, { _tag: "BackendError", outcome: "Unknown" })
    assert.deepStrictEqual([own, waiter], [{}, {}])
    job.resolve()
    await world.elapse(50)
    assert.deepStrictEqual([refund, own.end, waiter.end], [true, "BackendError", "served"])
  })

  it("R84: It stops the inner calls of a leader, which `close` alone lets finish", async () => {
    const { old, watch, world } = await begin()
    old.leader("key", () => old.withLock("inner", returnsEarly))
    await world.elapse(10)
    const closing = watch(old.close().then(() => "closed"))
    await world.elapse(drainTimeout - 1)
    assert.isEmpty(closing)
    await world.elapse(50)
    assert.strictEqual(closing.end, "closed")
  })

  it("R78: It ends a call that only follows a job elsewhere, and spares that job", async () => {
    const { next, old, watch, world } = await begin()
    const job = manualJob()
    void next.fanout("id", job.run)
    await world.elapse(10)
    const [own, closing] = [watch(old.fanout("id", job.run)), watch(old.close().then(() => "closed"))]
    await world.elapse(drainTimeout + 50)
    assert.deepStrictEqual([own.end, closing.end, (await job.started).aborted], ["BackendError", "closed", false])
  })

  it.for(
    [
      ["its layer's value", {}, { drainTimeout }],
      ["its own value before its layer's", { drainTimeout }, { drainTimeout: 60_000 }],
      ["the same value only once", { drainTimeout }, { drainTimeout }]
    ] as const
  )("R78: An instance waits for %s", async ([, options, ofLayer]) => {
    const { deploy, world } = await begin(options, ofLayer)
    const { closing } = await deploy(() => returnsEarly)
    await world.elapse(drainTimeout - 1)
    assert.isEmpty(closing)
    await world.elapse(50)
    assert.strictEqual(closing.end, "closed")
  })

  it("R78: The layer of an instance does not wait again, for a result that Redis has not confirmed", async () => {
    const { deploy, world } = await begin({}, { drainTimeout: 60_000 })
    const { closing } = await deploy(() => async () => {
      await world.sleep(100)
      world.offline.add("old")
    })
    // The call waits for the first attempt, and any closing layer allows its last requests a second.
    await world.elapse(100 + commandTimeout + 1_050)
    assert.strictEqual(closing.end, "closed")
  })

  it("By default there is no limit", async () => {
    const { deploy, world } = await begin({})
    const { closing } = await deploy(() => returnsEarly)
    await world.elapse(60_000)
    assert.isEmpty(closing)
  })

  it.for([Number.NaN, -1, "-1 seconds"] as const)("`make` and a layer reject %s", async (drainTimeout) => {
    assert.throws(() => DlockPromise.make({ drainTimeout }), TypeError, "`drainTimeout`")
    await using locks = DlockPromise.make(Dlock.layerMemoryOptions({ drainTimeout }))
    assert.match(String(await rejectionOf(locks.health())), /^TypeError.*`drainTimeout`/)
  })
})

describe("`abortJob: false` on a shared job", () => {
  const options = { keep, abortJob: false } as const

  const beginPayments = async () => {
    const begun = await begin()
    const charges: Array<string> = []
    const pay: Job = async ({ signal }) => {
      charges.push("charge")
      await begun.world.sleep(5_000)
      signal.throwIfAborted()
      return "paid"
    }
    const closeOld = async () => {
      await begun.world.elapse(10)
      const closing = begun.watch(begun.old.close().then(() => "closed"))
      await begun.world.elapse(5_100)
      assert.strictEqual(closing.end, "closed")
    }
    return { ...begun, charges, pay, closeOld }
  }

  it.for(["leads", "follows"])("R78: It spares a payment that the closing process %s", async (role) => {
    const { charges, closeOld, next, old, pay, watch, world } = await beginPayments()
    const calls = []
    for (const locks of role === "leads" ? [old, next] : [next, old]) {
      calls.push(watch(locks.fanout("id", pay, options)))
      await world.elapse(10)
    }
    await closeOld()
    assert.deepStrictEqual([calls, charges], [[{ end: "paid" }, { end: "paid" }], ["charge"]])
  })

  it("R78: It spares a lingering job whose caller has left, and the permit inside it", async () => {
    const { charges, closeOld, next, old, pay, watch, world } = await beginPayments()
    const request = new AbortController()
    const job = () => old.semaphore("provider", { permits: 1 }).withPermits(1, pay)
    watch(old.fanout("id", job, { ...options, linger: keep, signal: request.signal }))
    await world.elapse(10)
    request.abort()
    await closeOld()
    const later = watch(next.fanout("id", pay, options))
    await world.elapse(10)
    assert.deepStrictEqual([later.end, charges], ["paid", ["charge"]])
  })

  it("R78: It spares a stream", async () => {
    const { closeOld, old, pay, watch } = await beginPayments()
    const parts = old.fanoutStream("id", async function*(context) {
      yield await pay(context)
    }, options)
    const viewer = watch(Array.fromAsync(parts))
    await closeOld()
    assert.deepStrictEqual(viewer.end, ["paid"])
  })

  it("G120: `cancel` still stops it", async () => {
    const { next, old, watch, world } = await begin()
    const job = manualJob()
    const call = watch(old.fanout("id", job.run, options))
    await world.elapse(10)
    void next.cancel("id")
    await world.elapse(10)
    assert.deepStrictEqual([call.end, (await job.started).aborted], ["FanoutError", true])
  })
})

describe("after `drainTimeout`", () => {
  it("R78: A process takes over no job for `linger`, and leaves it to the others", async () => {
    const { next, old, watch, world } = await begin()
    const first = await world.instance("first", { drainTimeout: 2 * drainTimeout })
    const runs: Array<string> = []
    const ask = (locks: Locks, name: string, job: Job) =>
      watch(locks.fanout("id", (context) => (runs.push(name), job(context)), { keep, linger: keep }))
    // It keeps the old process open.
    watch(old.withLock("mail", () => world.sleep(3 * drainTimeout)))
    ask(first, "first", returnsEarly)
    await world.elapse(10)
    ask(old, "old", returnsEarly)
    await world.elapse(10)
    void first.close()
    const closing = watch(old.close().then(() => "closed"))
    await world.elapse(3 * drainTimeout)
    const later = ask(next, "next", async () => "whole")
    await world.elapse(10)
    assert.deepStrictEqual([runs, later.end, closing.end], [["first", "next"], "whole", "closed"])
  })

  it("R56: A process skips a refresh, and the next reader elsewhere does it", async () => {
    const { next, old, watch, world } = await begin()
    const options = { keep: 20_000, stale: keep } as const
    const refreshes: Array<string> = []
    watch(next.fanout("id", () => "first", options))
    await world.elapse(21_000)
    watch(old.withLock("key", async () => {
      await world.sleep(2 * drainTimeout)
      await old.fanout("id", () => refreshes.push("old"), options)
      await world.sleep(100)
    }))
    await world.elapse(10)
    void old.close()
    await world.elapse(2 * drainTimeout + 200)
    watch(next.fanout("id", () => refreshes.push("next"), options))
    await world.elapse(10)
    assert.deepStrictEqual(refreshes, ["next"])
  })

  it("R78: A job that is still running can make a call that starts a shared job", async () => {
    const { old, watch, world } = await begin()
    let refund: unknown
    watch(old.withLock("key", async () => {
      await world.sleep(2 * drainTimeout)
      refund = await old.fanout("refund", () => "refunded")
    }))
    await world.elapse(10)
    void old.close()
    await world.elapse(2 * drainTimeout + 50)
    assert.strictEqual(refund, "refunded")
  })
})
