/** All handles of `DlockPromise` follow one rule, however they were acquired. */
import { assert, describe, it } from "@effect/vitest"
import type { Dlock, DlockPromise } from "../../../src/index.js"
import { rejectionOf } from "../promise/support.js"
import { ttl, World } from "./search.js"

type Acquire<H> = (locks: DlockPromise.Instance, options: DlockPromise.LockOptions) => Promise<H | undefined>
type Form<H> = [name: string, kind: Dlock.Kind, acquire: Acquire<H>]

const single: ReadonlyArray<Form<DlockPromise.LockHandle>> = [
  ["acquire", "lock", (locks, options) => locks.acquire("k", options)],
  ["tryAcquire", "lock", (locks, options) => locks.tryAcquire("k", options)],
  ["adopt", "lock", async (locks, options) => locks.adopt(await (await locks.acquire("k")).handOver(), options)],
  ["semaphore.acquire", "semaphore", (locks, options) => locks.semaphore("k", { permits: 3 }).acquire(2, options)],
  [
    "semaphore.tryAcquire",
    "semaphore",
    (locks, options) => locks.semaphore("k", { permits: 3 }).tryAcquire(2, options)
  ],
  ["acquireRead", "readWriteLock", (locks, options) => locks.readWriteLock("k").acquireRead(options)],
  ["acquireWrite", "readWriteLock", (locks, options) => locks.readWriteLock("k").acquireWrite(options)]
]

const all: ReadonlyArray<Form<DlockPromise.LockHandle | DlockPromise.MultiLockHandle>> = [
  ...single,
  ["acquireMulti", "lock", (locks, options) => locks.acquireMulti(["k", "l"], options)],
  ["tryAcquireMulti", "lock", (locks, options) => locks.tryAcquireMulti(["k", "l"], options)]
]

const begin = async <H>(kind: Dlock.Kind, acquire: Acquire<H>, options: DlockPromise.LockOptions = {}) => {
  const world = new World()
  const [locks, other] = [await world.instance("a"), await world.instance("b")]
  /** Lets time pass until the promise has settled, which must happen within the limit. */
  const soon = async <A>(promise: Promise<A>, millis = 50): Promise<A> => {
    let hasSettled = false
    void Promise.allSettled([promise]).then(() => hasSettled = true)
    await world.elapse(millis, () => hasSettled)
    assert.isTrue(hasSettled, `settles within ${millis} ms`)
    return promise
  }
  const holders = async () => (await soon(other.inspect("k", kind))).holders
  return { world, locks, other, soon, holders, held: (await soon(acquire(locks, options)))! }
}

describe.each(all)("the handle of `%s`", (name, kind, acquire) => {
  it("It stays renewed until its release, even after `askRelease`", async () => {
    const { held, holders, other, soon, world } = await begin(kind, acquire)
    assert.strictEqual(await soon(other.askRelease("k", kind)), 1)
    await world.elapse(3 * ttl)
    assert.deepStrictEqual([held.signal.reason.reason, (await holders()).length], ["Revoked", 1])
    assert.propertyVal(await rejectionOf(soon(held.release())), "reason", "Revoked")
    assert.isEmpty(await holders())
  })

  it("A loss that only the release finds makes it reject, and is not logged", async () => {
    const { held, other, soon, world } = await begin(kind, acquire)
    world.offline.add("a")
    await soon(other.forceRelease("k", kind))
    world.offline.clear()
    assert.propertyVal(await rejectionOf(soon(held.release())), "reason", "Superseded")
    assert.isEmpty(world.logs)
  })

  it("`extend` lengthens its lease until the release, even during `close`", async () => {
    const { held, holders, locks, soon } = await begin(kind, acquire, { renew: false })
    const closed = locks.close()
    await soon(held.extend("1 minute"))
    assert.closeTo((await holders())[0]!.remaining, 60_000, 10)
    await soon(Promise.all([held.release(), closed]))
    assert.propertyVal(await rejectionOf(soon(held.extend())), "reason", "Released")
  })

  it("`close` gives it a ttl, and leaves its key reserved", async () => {
    const { held, holders, locks, soon, world } = await begin(kind, acquire)
    await soon(locks.close(), ttl + 50)
    assert.isAbove(world.now, ttl)
    assert.deepStrictEqual([held.signal.reason.reason, (await holders())[0]?.isKept], ["Expired", true])
    assert.deepStrictEqual([world.logs.length, world.logged(`"k"`, "was not released").length], [1, 1])
  })

  it("A bad option names the function", async () => {
    assert.match(String(await rejectionOf(begin(kind, acquire, { ttl: 1 }))), new RegExp(`TypeError.*ttl.*\`${name}\``))
  })
})

describe.each(single)("`handOver` after `%s`", (_, kind, acquire) => {
  it("R50: It ends the handle quietly, and the heir gets the same permits", async () => {
    const { held, holders, locks, other, soon, world } = await begin(kind, acquire)
    const [before] = await holders()
    const ticket = await soon(held.handOver())
    assert.strictEqual(held.signal.reason.reason, "Released")
    await soon(locks.close())
    await soon(held.release())
    const heir = await soon(other.adopt(ticket))
    await world.elapse(3 * ttl)
    assert.isAbove(heir.fencingToken, held.fencingToken)
    assert.include((await holders())[0]!, { fencingToken: heir.fencingToken, permits: before!.permits })
    assert.propertyVal(await rejectionOf(soon(other.adopt(ticket))), "reason", "TicketOver")
    assert.isEmpty(world.logs)
  })

  it("R50: After its failure the lock stays renewed, and can be released", async () => {
    const { held, holders, soon, world } = await begin(kind, acquire, { ttl: 30_000 })
    world.offline.add("a")
    assert.match(String(await rejectionOf(soon(held.handOver(), 6_000))), /BackendError.*still held/)
    world.offline.clear()
    await world.elapse(90_000)
    assert.deepStrictEqual([held.signal.aborted, (await holders()).length], [false, 1])
    await soon(held.release())
    assert.isEmpty(await holders())
  })

  it("R50: Of a concurrent `handOver` and `release`, the first counts", async () => {
    const { held, holders, other, soon } = await begin(kind, acquire)
    const [ticket] = await soon(Promise.all([held.handOver(), held.release()]))
    const heir = await soon(other.adopt(ticket))
    const [, error] = await soon(Promise.all([heir.release(), rejectionOf(heir.handOver())]))
    assert.propertyVal(error, "reason", "Released")
    assert.isEmpty(await holders())
  })
})
