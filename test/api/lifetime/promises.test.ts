/**
 * Random calls on several instances of `DlockPromise` compete for a few keys, and meet a loss, an outage, `askRelease`,
 * their signal or `close`. Their work may overlap only as docs/guarantees.md says.
 */
import { assert } from "@effect/vitest"
import { isDlockError } from "../../../src/Dlock.js"
import type { DlockPromise } from "../../../src/index.js"
import * as FastCheck from "../../support/fastCheck.js"
import { search, ttl, World } from "./search.js"

const optional = <const A>(...values: ReadonlyArray<A>) => FastCheck.constantFrom(undefined, ...values)

type Locks = DlockPromise.Instance
type Handle = DlockPromise.LockHandle | DlockPromise.MultiLockHandle

/** The calls that return a handle. */
const acquirers = {
  acquire: (locks, key, options) => locks.acquire(key, options),
  tryAcquire: (locks, key, options) => locks.tryAcquire(key, options),
  acquireMulti: (locks, key, options) => locks.acquireMulti([key, "other"], options),
  tryAcquireMulti: (locks, key, options) => locks.tryAcquireMulti([key, "other"], options),
  acquirePermits: (locks, key, options) => locks.semaphore(key, { permits: 3 }).acquire(2, options),
  tryAcquirePermits: (locks, key, options) => locks.semaphore(key, { permits: 3 }).tryAcquire(2, options),
  acquireRead: (locks, key, options) => locks.readWriteLock(key).acquireRead(options),
  acquireWrite: (locks, key, options) => locks.readWriteLock(key).acquireWrite(options)
} satisfies Record<
  string,
  (locks: Locks, key: string, options: DlockPromise.LockOptions) => Promise<Handle | undefined>
>

const calls = FastCheck.record({
  form: FastCheck.constantFrom(
    ...["withLock", "acquire", "withMulti", "withPermits", "singleton", "fanout", "fanout"] as const,
    ...Object.keys(acquirers) as ReadonlyArray<keyof typeof acquirers>
  ),
  instance: FastCheck.nat(2),
  at: FastCheck.nat(4_000),
  workMillis: FastCheck.constantFrom(12_000, 2_500, 100),
  /** How long it works on after its signal is aborted. */
  stopMillis: FastCheck.constantFrom(0, 300, 2_000, Infinity),
  abortAfter: optional(undefined, 0, 1_000),
  /** Whether its work takes another lock. */
  nests: FastCheck.boolean(),
  /** Further locks around its work, from the outside in, which it acquires with `abortJob`. */
  levels: FastCheck.array(FastCheck.constantFrom("permit", "job", "handle"), { maxLength: 3 }),
  /** When a handle is extended, and which instance adopts it after its work, how much later. */
  extendAfter: optional(0, 1_500),
  heir: optional(0, 1, 2),
  adoptAfter: FastCheck.constantFrom(0, 1_000, 2 * ttl),
  options: FastCheck.record({
    wait: optional(undefined, 0, 2_000),
    lockDelay: optional(1_000),
    awaitRelease: optional(false),
    hold: optional(4_000)
  }),
  shared: FastCheck.record({
    keep: optional(500),
    stale: optional(5_000),
    linger: optional(2_000),
    maxRun: optional(2_000),
    onBackendError: optional("run"),
    rejects: FastCheck.boolean()
  })
})

const cases = FastCheck.record({
  calls: FastCheck.array(calls, { minLength: 1, maxLength: 8 }),
  events: FastCheck.array(
    FastCheck.record({
      is: FastCheck.constantFrom(
        ...["askRelease", "askRelease", "close", "close", "outage", "forceRelease", "look", "loseLevel"] as const
      ),
      at: FastCheck.nat(8_000),
      instance: FastCheck.nat(2)
    }),
    { maxLength: 4 }
  )
})

type Case = typeof cases extends FastCheck.Arbitrary<infer A> ? A : never
type Call = Case["calls"][number]

interface Work {
  readonly call: Call
  readonly from: number
  to: number
  toldAt: number
  /** When the signal of each of its levels was aborted while the innermost job ran, from the outside in. */
  readonly levelsToldAt: Array<number>
}

const kinds = { key: "lock", permits: "semaphore", pages: "readWriteLock" } as const

const keyOf = ({ form }: Call) =>
  /Permits/.test(form) ? "permits" : /Read|Write/.test(form) ? "pages" : form === "fanout" ? "id" : "key"

const isHandle = ({ form }: Call) => form in acquirers

const excludes = (one: Call, other: Call) =>
  keyOf(one) === keyOf(other) && (one.form !== "acquireRead" || other.form !== "acquireRead")

const onlyOurs = (error: unknown): undefined => void assert(isDlockError(error), String(error))

const look = async (locks: Locks): Promise<void> => {
  assert.isAtMost((await locks.inspect("key")).holders.length, 1)
  assert.include([0, 1, 3], await locks.semaphore("permits", { permits: 3 }).available())
  for await (const seen of locks.list()) assert.notInclude(JSON.stringify(seen), "Duration")
}

/** Runs `work` under those levels. It gets the signals of all, beginning with the given ones. */
const under = async (
  locks: Locks,
  [level, ...inner]: Call["levels"],
  signals: ReadonlyArray<AbortSignal>,
  name: string,
  work: (signals: ReadonlyArray<AbortSignal>) => Promise<void>
): Promise<void> => {
  if (level === undefined) return work(signals)
  const [key, options] = [`${name}.${signals.length}`, { signal: signals.at(-1), abortJob: true }]
  const job = ({ signal }: DlockPromise.LockContext) => under(locks, inner, [...signals, signal], name, work)
  if (level === "job") return locks.withLock(key, job, options)
  if (level === "permit") {
    return locks.semaphore("level", { permits: 1_000 }).withPermits(1, job, { ...options, reentrant: "wait" })
  }
  await using lock = await locks.acquire(key, options)
  await job(lock)
}

const make = async (
  world: World,
  instances: ReadonlyArray<Locks>,
  call: Call,
  log: Array<Work>,
  ticket?: string
): Promise<unknown> => {
  const locks = instances[call.instance]!
  const job = async ({ signal }: { readonly signal: AbortSignal }) => {
    const work: Work = { call, from: world.now, to: Infinity, toldAt: Infinity, levelsToldAt: [] }
    const number = log.push(work)
    const done = new Promise<void>((resolve) => {
      const stop = () => {
        work.toldAt = world.now
        world.timer(call.stopMillis, resolve)
      }
      world.timer(call.workMillis, resolve)
      if (signal.aborted) stop()
      else signal.addEventListener("abort", stop)
    })
    // Its releases must not count as work of the outer job.
    void under(locks, call.levels, [signal], `level ${number}`, async (signals) => {
      const toldAt = signals.map(({ aborted }) => aborted ? world.now : Infinity)
      signals.forEach((one, i) => one.addEventListener("abort", () => toldAt[i] = world.now))
      await done
      work.levelsToldAt.push(...toldAt)
    }).catch(() => {})
    if (call.nests) await locks.withLock(`inner ${number}`, () => done, { signal }).catch(() => {})
    await done
    work.to = world.now
  }
  const request = new AbortController()
  if (call.abortAfter !== undefined) world.timer(call.abortAfter, () => request.abort("cancelled"))
  const hold = call.form === "singleton" ? call.options.hold : undefined
  const [key, options] = [keyOf(call), { ...call.options, hold, signal: request.signal }]
  switch (call.form) {
    case "withMulti":
      return locks.withMulti([key, "other"], job, options)
    case "withPermits":
      return locks.semaphore(key, { permits: 3 }).withPermits(2, job, options)
    case "fanout": {
      const { rejects, stale, ...shared } = call.shared
      const cache = shared.keep && { stale, accept: () => !rejects }
      return locks.fanout(key, job, { ...shared, ...cache, signal: request.signal })
    }
    case "withLock":
    case "singleton":
      return locks[call.form](key, job, options)
    default: {
      const { adoptAfter, extendAfter, form, heir } = call
      await using lock = await (ticket ? locks.adopt(ticket, options) : acquirers[form](locks, key, options))
      if (lock === undefined) return
      if (extendAfter !== undefined) world.timer(extendAfter, () => lock.extend().catch(onlyOurs))
      await job(lock)
      const next = heir !== undefined && "handOver" in lock && await lock.handOver().catch(onlyOurs)
      if (!next) return
      assert.isTrue(lock.signal.aborted, "a lock that is handed over is no longer held")
      await Promise.all([lock.release(), world.sleep(adoptAfter)])
      return make(world, instances, { ...call, instance: heir, heir: undefined }, log, next)
    }
  }
}

/** Judges work that was still running when `next` began on the same key. */
const judgeOverlap = (world: World, { calls, events }: Case, work: Work, next: Work): void => {
  const { call } = work
  const past = events.filter(({ at }) => at <= next.from)
  const first = (name: string, { instance } = call) =>
    Math.min(...past.filter((event) => event.is === name && event.instance === instance).map(({ at }) => at))
  if (call.form === "fanout") {
    // The second can run for its process alone, and so can the first, which is then not told to stop.
    if (first("outage", next.call) < Infinity) return
    if (first("outage") < Infinity) {
      const mayRunAlone = calls.some(({ instance, shared }) => instance === call.instance && shared.onBackendError)
      return assert(mayRunAlone || work.toldAt <= next.from, "a job that has lost its lease is told to stop")
    }
    return assert.isAtMost(work.from + (call.shared.maxRun ?? Infinity), next.from, "one job runs at a time")
  }
  assert.isAtMost(work.toldAt, next.from, "the work is told to stop before the next begins")
  if (work.to > next.from + 500) {
    assert.match(world.logged(`"${keyOf(call)}"`).join(), /still running|was not released/, "the log names the key")
  }
  if (first("outage") < Infinity || past.some(({ at, is }) => is === "forceRelease" && at >= work.from - 1)) {
    const stoppedBy = Math.max(next.from, work.toldAt + call.stopMillis)
    // A call does not know that it is made under a handle.
    return isHandle(call) ? undefined : assert.isAtMost(work.to, stoppedBy, "nothing delays the end of the work")
  }
  const abandonedAt = first("close") + ttl
  assert(isHandle(call) && abandonedAt <= next.from, "a lock is not given up while its work runs")
  if (past.some(({ at, is }) => is === "askRelease" && at >= abandonedAt - 1)) return
  assert.isAtLeast(next.from, abandonedAt + ttl + (call.options.lockDelay ?? 0), "the key of a handle stays reserved")
}

search("G99: A lock outlasts the work of any promise", 500, cases, async ({ calls, events: all }) => {
  // A process that is offline cannot learn of a forced release.
  const events = all.filter(({ at, is }) =>
    is !== "forceRelease" || !all.some((other) => other.is === "outage" && other.at <= at + 1)
  )
  const world = new World()
  const operator = await world.instance("operator")
  const instances = [await world.instance("0"), await world.instance("1"), await world.instance("2")]
  const log: Array<Work> = []
  const errors: Array<unknown> = []
  let pending = 0
  const track = (promise: Promise<unknown>) => {
    pending++
    void promise.catch((error) => errors.push(error)).finally(() => pending--)
  }
  for (const call of calls) world.timer(call.at, () => track(make(world, instances, call, log)))
  for (const { at, instance, is } of events) {
    world.timer(at, () => {
      if (is === "close") return track(instances[instance]!.close())
      if (is === "look") return track(look(instances[instance]!))
      if (is === "loseLevel") return track(operator.forceRelease("level", "semaphore"))
      if (is !== "outage") return Object.entries(kinds).forEach(([key, kind]) => track(operator[is](key, kind)))
      world.offline.add(`${instance}`)
      world.timer(15_000, () => world.offline.delete(`${instance}`))
    })
  }
  await world.elapse(600_000)
  assert.strictEqual(pending, 0, "every call ends")
  for (const locks of instances) track(locks.close())
  await world.elapse(100)
  assert.strictEqual(pending, 0, "an idle instance closes at once")
  assert.deepStrictEqual(errors.filter((error) => error !== "cancelled" && !isDlockError(error)), [])
  log.forEach((work, i) => {
    const { levelsToldAt } = work
    const innermost = levelsToldAt.at(-1) ?? Infinity
    assert.strictEqual(innermost, Math.min(...levelsToldAt), "with `abortJob`, work is told of any loss around it")
    const next = log.slice(i + 1).find(({ call }) => excludes(call, work.call))
    if (next !== undefined && next.from < work.to) judgeOverlap(world, { calls, events }, work, next)
  })
})
