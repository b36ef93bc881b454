/** Defects that are injected into background work. */
import * as Edition from "#edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { afterEach, vi } from "vitest"
import { Flights } from "../../../src/internal/flight/flightEngine.js"
import * as FlightMachine from "../../../src/internal/flight/flightMachine.js"
import * as LeaseMachine from "../../../src/internal/lease/leaseMachine.js"
import { LeaseScheduler } from "../../../src/internal/lease/leaseScheduler.js"
import { ttl, World } from "../../api/lifetime/search.js"

afterEach(() => void vi.restoreAllMocks())

const fail = (): never => {
  throw new Error("injected")
}

/** Starts two locks and two jobs, and returns how many of each still run long after `inject`. */
const survivors = async (inject: () => void) => {
  const world = new World()
  const dlock = await world.process("a")
  const locks = ["a", "b"].map((key) => world.fork(dlock.withLock(Effect.never, key)))
  let jobs = 2
  const job = Effect.ensuring(Effect.never, Effect.sync(() => jobs--))
  const flights = ["a", "b"].map((id) => world.fork(dlock.fanout(id, job)))
  await world.elapse(10)
  inject()
  await world.elapse(10 * ttl)
  const running = (fibers: ReadonlyArray<Edition.AnyFiber>) => fibers.filter((one) => !Edition.hasEnded(one)).length
  const result = { locks: running(locks), flights: running(flights) }
  assert.strictEqual(jobs, result.flights)
  assert.lengthOf(world.logged("This is a bug", "injected"), 1)
  world.offline.add("a")
  await world.elapse(ttl)
  assert.deepStrictEqual([running(locks), jobs], [0, 0], "deadlines still work")
  return result
}

it("R62: A timer goes on after a defect", async () => {
  for (const engine of [LeaseScheduler.prototype, Flights.prototype]) {
    const inject = () => vi.spyOn(engine, "tick").mockImplementationOnce(fail).mockImplementationOnce(fail)
    assert.deepStrictEqual(await survivors(inject), { locks: 2, flights: 2 })
  }
})

it("R62: A defect ends only the lease that has met it", async () => {
  const inject = () => vi.spyOn(LeaseMachine, "step").mockImplementationOnce(fail)
  assert.deepStrictEqual(await survivors(inject), { locks: 1, flights: 2 })
})

it("R62: A defect ends only the flight that has met it", async () => {
  const inject = () => vi.spyOn(FlightMachine, "step").mockImplementationOnce(fail)
  assert.deepStrictEqual(await survivors(inject), { locks: 2, flights: 1 })
})

it("R62: Messages are still read after a defect", async () => {
  const world = new World()
  const dlock = await world.process("a")
  const holder = world.fork(dlock.withLock(Effect.never, "k"))
  await world.elapse(10)
  vi.spyOn(LeaseScheduler.prototype, "onMessage").mockImplementationOnce(fail)
  world.fork(Effect.andThen(dlock.askRelease("k"), dlock.askRelease("k")))
  await world.elapse(10)
  assert.deepStrictEqual([Edition.hasEnded(holder), world.logged("injected").length], [true, 1])
})
