/** What becomes of the steps that a failed job has left running, and who must not notice anything. */
import { assert, describe, it } from "@effect/vitest"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { inspect } from "node:util"
import { onTestFinished } from "vitest"
import type { DlockPromise } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
import { World } from "../lifetime/search.js"
import { manualJob, rejectionOf, test } from "./support.js"

type Locks = DlockPromise.Instance
type Job = (context: { readonly signal: AbortSignal }) => Promise<unknown>
type Form = (locks: Locks, key: string, job: Job) => Promise<unknown>

const declined = new Error("declined")

const forms: Record<string, Form> = {
  withLock: (locks, key, job) => locks.withLock(key, job),
  withLockIfAvailable: (locks, key, job) => locks.withLockIfAvailable(key, job),
  withMulti: (locks, key, job) => locks.withMulti([key, `${key}:2`], job),
  "withMulti without keys": (locks, _, job) => locks.withMulti([], job),
  withRead: (locks, key, job) => locks.readWriteLock(key).withRead(job),
  withWrite: (locks, key, job) => locks.readWriteLock(key).withWrite(job),
  withPermits: (locks, key, job) => locks.semaphore(key, { permits: 2 }).withPermits(1, job),
  withPermitsIfAvailable: (locks, key, job) => locks.semaphore(key, { permits: 2 }).withPermitsIfAvailable(1, job),
  fanout: (locks, key, job) => locks.fanout(key, job)
}
const withLock: Form = (locks, key, job) => locks.withLock(key, job)
const singleton: Form = (locks, key, job) => locks.singleton(key, job)

const begin = async () => {
  const world = new World()
  const [locks, other] = [await world.instance("a"), await world.instance("b")]
  /** What the promise resolves or rejects with. */
  const outcomeOf = async (promise: Promise<unknown>): Promise<unknown> => {
    let hasSettled = false
    const outcome = promise.catch((error: unknown) => error).finally(() => hasSettled = true)
    await world.elapse(1_000, () => hasSettled)
    assert.isTrue(hasSettled, "settles within a second")
    return outcome
  }
  /** Runs a job that starts something and fails 50 ms later. Returns what it has started. */
  const leaving = async <A>(form: Form, start: (signal: AbortSignal) => A) => {
    const started = Promise.withResolvers<{ readonly left: A }>()
    const call = form(locks, "outer", async ({ signal }) => {
      started.resolve({ left: start(signal) })
      await world.sleep(50)
      throw declined
    })
    assert.strictEqual(await outcomeOf(call), declined)
    return started.promise
  }
  return { world, locks, other, outcomeOf, leaving }
}

/** Counts the abort events, without checking the signal. */
const listenTo = (signal: AbortSignal) => {
  const heard = { signal, aborts: 0 }
  signal.addEventListener("abort", () => heard.aborts++)
  return heard
}

const combine = (signal: AbortSignal) => AbortSignal.any([signal, new AbortController().signal])

const assertAbort = (reason: unknown) => assert.propertyVal(reason, "name", "AbortError")

describe.each(Object.entries(forms))("a failed job of `%s`", (_, form) => {
  it("R84: Its signal is aborted by the next check, and not before", async () => {
    const { leaving, world } = await begin()
    const { left } = await leaving(form, listenTo)
    await world.elapse(60_000)
    assert.strictEqual(left.aborts, 0)
    assert.isTrue(left.signal.aborted)
    assert.strictEqual(left.aborts, 1)
    assertAbort(left.signal.reason)
  })

  it("G116, R84: An inner job that has the signal and `abortJob` is aborted by its next check", async () => {
    const { leaving, locks, outcomeOf } = await begin()
    const inner = manualJob<string>()
    const { left } = await leaving(form, (signal) => locks.withLock("inner", inner.run, { signal, abortJob: true }))
    assert.isTrue((await inner.started).aborted)
    inner.resolve("half done")
    await outcomeOf(left)
  })
})

describe("the checks of a step that is left", () => {
  it.for(Object.entries<(signal: AbortSignal) => () => AbortSignal>({
    "the signal": (signal) => () => signal,
    "a signal that was combined before": (signal) => {
      const combined = combine(combine(signal))
      return () => combined
    },
    "a signal that each step combines": (signal) => () => combine(signal),
    "a combined signal that each step combines again": (signal) => {
      const combined = combine(signal)
      return () => combine(combined)
    }
  }))("R84: It finds %s aborted", async ([, prepare]) => {
    const { leaving } = await begin()
    assert.isTrue((await leaving(withLock, prepare)).left().aborted)
    const { left } = await leaving(withLock, prepare)
    assert.throws(() => left().throwIfAborted(), /has failed/)
  })

  it("A listener of a combined signal is not called while it is being added, but at the next check", async () => {
    const { leaving } = await begin()
    const heard = listenTo((await leaving(withLock, combine)).left)
    assert.strictEqual(heard.aborts, 0)
    assert.isTrue(heard.signal.aborted)
    assert.strictEqual(heard.aborts, 1)
  })

  it("R84: A queued call that has the signal does not start its job", async () => {
    const { leaving, locks, other, outcomeOf } = await begin()
    const holder = manualJob()
    const held = other.withLock("inner", holder.run)
    await outcomeOf(holder.started)
    let hasRun = false
    const { left } = await leaving(
      withLock,
      (signal) => rejectionOf(locks.withLock("inner", () => hasRun = true, { signal }))
    )
    holder.resolve()
    assertAbort(await outcomeOf(left))
    await outcomeOf(held)
    assert.isFalse(hasRun)
    assert.propertyVal(await outcomeOf(other.inspect("inner")), "used", 0)
  })
})

describe("a failed `singleton`", () => {
  it("R84: Steps that only listen are stopped too", async () => {
    const { leaving } = await begin()
    const { left } = await leaving(singleton, (signal) => [listenTo(signal), listenTo(combine(signal))])
    assert.deepStrictEqual(left.map(({ aborts }) => aborts), [1, 1])
  })
})

describe("work that is spared", () => {
  for (const [name, form] of Object.entries(forms).filter(([name]) => ["withLock", "fanout"].includes(name))) {
    test(`The caller of \`${name}\` can read the response in the exception`, async ({ a, key }) => {
      const hasFailed = Promise.withResolvers<void>()
      const server = createServer((_, response) => {
        response.writeHead(422).flushHeaders()
        void hasFailed.promise.then(() => response.end("no funds"))
      })
      onTestFinished(() => server.close().closeAllConnections())
      await once(server.listen(0, "127.0.0.1"), "listening")
      // SAFETY: it listens on a port.
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      const error = await rejectionOf(form(a, key, async ({ signal }) => {
        const cause = await Promise.all([fetch(url, { signal }), fetch(url, { signal: combine(signal) })])
        throw new Error("HTTP 422", { cause })
      }))
      hasFailed.resolve()
      assert(error instanceof Error && Array.isArray(error.cause))
      for (const response of error.cause) assert.strictEqual(await response.text(), "no funds")
    })
  }

  it("R84: A logger that prints the signal, or lists its fields, aborts nothing", async () => {
    const { leaving } = await begin()
    const { left } = await leaving(withLock, (signal) => [listenTo(signal), listenTo(combine(signal))])
    for (const { signal } of left) {
      assert.include(inspect({ config: { signal } }), "aborted: false")
      for (const field in signal) Reflect.get(signal, field)
    }
    assert.deepStrictEqual(left.map(({ aborts }) => aborts), [0, 0])
    assert.isTrue(combine(left[0]!.signal).aborted)
  })

  it("A prefetch, a progress loop or a child process that the job has ended hears no abort", async () => {
    const { leaving, world } = await begin()
    const { left } = await leaving(withLock, (signal) => [listenTo(signal), listenTo(combine(signal))])
    await world.elapse(60_000)
    assert.deepStrictEqual(left.map(({ aborts }) => aborts), [0, 0])
  })

  it.for(Object.entries({ ...forms, singleton }))("`%s` aborts nothing after a success", async ([, form]) => {
    const { locks, outcomeOf } = await begin()
    const job = manualJob()
    job.resolve()
    await outcomeOf(form(locks, "outer", job.run))
    assert.isFalse((await job.started).aborted)
  })

  it("The other steps of a failed cron job go on, also under inner locks", async () => {
    const { locks, world } = await begin()
    const inner = manualJob()
    let outer: AbortSignal | undefined
    locks.cron("outer", "* * * * *", async ({ signal }) => {
      void locks.withLock("inner", inner.run)
      await inner.started
      outer = signal
      throw declined
    }, plainCron)
    await world.elapse(61_000, () => outer !== undefined)
    await world.elapse(100)
    assert.deepStrictEqual([outer?.aborted, (await inner.started).aborted], [false, false])
  })

  it.for([["its next tick", undefined, 30_000], ["its retry", { times: 1, delay: 8_000 }, 4_000]] as const)(
    "G116, R84: The other steps of a failed cron job, but only until halfway to %s",
    async ([, retry, half]) => {
      const { locks, world } = await begin()
      let first: AbortSignal | undefined
      locks.cron("outer", "* * * * *", ({ signal }) => {
        first ??= signal
        throw declined
      }, { ...plainCron, retry })
      await world.elapse(61_000, () => first !== undefined)
      await world.elapse(half - 100)
      assert.isFalse(first?.aborted)
      await world.elapse(200)
      assert.isUndefined(first?.reason)
      assert.isTrue(first?.aborted)
    }
  )

  describe.each(Object.entries({ withLock, singleton }))("by a failed `%s`", (_, form) => {
    it("R84: An alert that its `catch` sends under a lock, without a signal", async () => {
      const { locks, outcomeOf } = await begin()
      const alert = Promise.withResolvers<unknown>()
      await outcomeOf(form(locks, "outer", () => {
        alert.resolve(locks.withLock("inner", () => "sent"))
        throw declined
      }))
      assert.strictEqual(await outcomeOf(alert.promise), "sent")
    })

    it("R84: An inner call in progress, which other callers may share, and the calls inside it", async () => {
      const { leaving, locks, outcomeOf, world } = await begin()
      const work: Job = ({ signal }) => world.sleep(500).then(() => signal.aborted)
      const both: Job = (context) => Promise.all([work(context), locks.withLock("innermost", work)])
      const { left } = await leaving(form, () => locks.withLock("inner", both))
      assert.deepStrictEqual(await outcomeOf(left), [false, false])
    })

    it("R84: A later call, and a shared job", async () => {
      const { leaving, locks, outcomeOf, world } = await begin()
      const work: Job = ({ signal }) => world.sleep(200).then(() => signal.aborted)
      const later = () => world.sleep(200).then(() => locks.withLock("inner", work))
      const { left } = await leaving(form, () => Promise.all([later(), locks.fanout("shared", work)]))
      assert.deepStrictEqual(await outcomeOf(left), [false, false])
    })
  })

  it("An inner job that fails does not stop the job that catches its error, or that job's other calls", async () => {
    const { locks, outcomeOf, world } = await begin()
    const call = locks.withLock("outer", async ({ signal }) => {
      const sibling = locks.withLock("sibling", (inner) => world.sleep(200).then(() => inner.signal.aborted))
      await rejectionOf(locks.withLock("inner", () => Promise.reject(declined), { signal, abortJob: true }))
      return [await sibling, signal.aborted]
    })
    assert.deepStrictEqual(await outcomeOf(call), [false, false])
  })
})
