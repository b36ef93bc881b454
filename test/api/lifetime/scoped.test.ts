/** Where the loss of a scoped lock stops nothing, the log speaks unless the program knows. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Lock } from "../../../src/index.js"
import { Dlock, Singleton } from "../../../src/index.js"
import { ttl, World } from "./search.js"

type Work = (lock: Lock.Lock, dlock: Dlock.Service) => Effect.Effect<unknown, unknown>
type Event = "forceRelease" | "askRelease" | "outage" | "nothing"

/** The event comes after 100 ms. The scope stays open after the work, unless that is interrupted. */
const play = async (event: Event, work: Work, options?: Lock.Options) => {
  const world = new World()
  const [dlock, operator] = [await world.process("a"), await world.process("b")]
  const held = Effect.flatMap(dlock.once("k", options), (lock) => work(lock, dlock))
  world.fork(Effect.scoped(Effect.andThen(Effect.catch(held, () => Effect.void), Effect.never)))
  await world.elapse(100)
  if (event === "outage") world.offline.add("a")
  else if (event !== "nothing") world.fork(operator[event]("k"))
  await world.elapse(ttl + 600)
  return { world, warnings: () => world.logged(`"k" is lost`, "`lock.guard`") }
}

const idle: Work = () => Effect.void
/** After a `guard`, a loss no longer interrupts the holder. */
const optOut: Work = (lock) => lock.guard(Effect.void)
const later = (work: Work): Work => (lock, dlock) =>
  Effect.andThen(optOut(lock, dlock), Effect.delay(work(lock, dlock), 200))

it.each<[string, Event, Work, Lock.Options?]>([
  ["an outage", "outage", optOut],
  ["`forceRelease`", "forceRelease", optOut],
  ["`forceRelease` without renewal", "forceRelease", optOut, { renew: false }],
  ["`maxHold`", "nothing", optOut, { maxHold: 50 }],
  ["a wait for the loss that was given up", "outage", (lock) => Effect.timeout(lock.lost, 10)]
])("G99: A scope that outlasts its lock is logged once, after %s", async (...[, event, work, options]) => {
  const { warnings, world } = await play(event, work, options)
  assert.lengthOf(warnings(), 1)
  await world.elapse(10 * ttl)
  assert.lengthOf(warnings(), 1)
})

it.each<[string, Event, Work, Lock.Options?]>([
  ["an expiry without renewal", "nothing", idle, { renew: false }],
  ["a holder that the loss stops", "outage", idle],
  ["`askRelease`", "askRelease", optOut],
  ["`release`", "nothing", (lock) => lock.release],
  ["`handOver`", "nothing", (lock) => lock.handOver],
  ["a scope that closes soon", "forceRelease", later(() => Effect.interrupt)],
  ["`guard`", "outage", (lock) => lock.guard(Effect.never)],
  ["a later `guard`", "forceRelease", later((lock) => lock.guard(Effect.never))],
  ["`lost`", "outage", (lock) => lock.lost],
  ["`check`", "forceRelease", later((lock) => lock.check)],
  ["`extend`", "forceRelease", later((lock) => lock.extend())],
  ["`assertHeld`", "forceRelease", later((_, dlock) => dlock.assertHeld("k"))]
])("G99: No open scope is logged with %s", async (...[, event, work, options]) => {
  assert.isEmpty((await play(event, work, options)).warnings())
})

it("G99: The warning of `guard` is not repeated", async () => {
  const { world } = await play("forceRelease", (lock) => lock.guard(Effect.uninterruptible(Effect.never)))
  assert.deepStrictEqual([world.logs.length, world.logged("is still running").length], [1, 1])
})

it("G99: A leader that is a launched layer stops its guarded worker before a slow finalizer has ended", async () => {
  const world = new World()
  const log: Array<string> = []
  for (const name of ["a", "b"]) {
    const note = (what: string) => Effect.sync(() => log.push(`${name} ${what}`))
    const worker = Effect.ensuring(Effect.andThen(note("starts"), Effect.never), note("stops"))
    const slowFinalizer = Effect.addFinalizer(() => Effect.sleep(10 * ttl))
    const daemon = (lock: Lock.Lock) =>
      Layer.launch(Layer.effectDiscard(Effect.andThen(Effect.forkScoped(lock.guard(worker)), slowFinalizer)))
    world.fork(
      Effect.provideService(Layer.launch(Singleton.layer("k", daemon)), Dlock.Dlock, await world.process(name))
    )
    await world.elapse(100)
  }
  world.offline.add("a")
  await world.elapse(2 * ttl)
  assert.deepStrictEqual(log, ["a starts", "a stops", "b starts"])
})
