/**
 * Plays one seed of the connections. Clients speak in promises, so unlike the other worlds this one lets the real event
 * loop run after each event, until nothing is left to do. No real timer is involved, so a seed is still repeatable.
 */
import * as Edition from "#edition"
import { setImmediate } from "node:timers/promises"
import type { Outcome } from "../simulation.js"
import type { Driver } from "./drivers.js"
import { drivers } from "./drivers.js"
import { play, strike } from "./nemesis.js"
import { Process } from "./process.js"
import { World } from "./world.js"

/** No seed lasts that long, unless something never ends. */
const virtualMillisMax = 120_000

const start = (world: World): void => {
  const { processes, random } = world
  for (const name of ["P1", "P2"]) processes.push(new Process(world, name, random.pick(Object.keys(drivers)) as Driver))
  const close = () => {
    world.log("", () => "the layers close")
    for (const { host, main } of processes) host.arrive(() => Edition.interrupt(main))
  }
  world.after(random.between(300, 600), () =>
    play(world, 1 + random.index(3), () => {
      if (random.chance(0.3)) strike(world, () => {})
      world.after(random.between(0, 2_000), close)
    }))
}

/** Lets promises, immediates and fibers run until all of them wait for the world. */
const settle = async ({ processes }: World): Promise<void> => {
  do {
    for (const { host } of processes) host.flush()
    await setImmediate()
  } while (processes.some(({ host }) => host.hasTasks) || process.getActiveResourcesInfo().includes("Immediate"))
}

let uuids = 0

/** Redis breaks ties by comparing tokens. These are ordered by age, so a seed does not depend on the seeds before it. */
const nextUuid: typeof crypto.randomUUID = () => {
  const count = (++uuids).toString(16).padStart(8, "0")
  return `${count}-0000-0000-0000-0000${count}`
}

/** Makes tokens repeatable, and turns what would end a real process into a violation. */
const inside = async (world: World, run: () => Promise<void>): Promise<void> => {
  const { randomUUID } = crypto
  const onRejection = (reason: unknown) => world.violate("no fault ends the process", String(Object(reason).stack))
  crypto.randomUUID = nextUuid
  process.on("unhandledRejection", onRejection)
  try {
    await run()
  } finally {
    process.off("unhandledRejection", onRejection)
    crypto.randomUUID = randomUUID
  }
}

const playSeed = async (seed: number, isTraced: boolean): Promise<Outcome> => {
  const world = new World(seed, isTraced)
  let steps = 0
  await inside(world, async () => {
    start(world)
    do await settle(world)
    while (world.violation === undefined && world.now < virtualMillisMax && world.step() && ++steps)
  })
  for (const process of world.processes) {
    if (world.violation === undefined) world.judge.onEnd(process)
    process.host.kill()
  }
  const { counts, now: virtualMillis, trace, violation } = world
  return { seed, steps, virtualMillis, counts, trace, violation }
}

/** A seed that fails is played again, with a trace. */
export const run = async (seed: number, isTraced = false): Promise<Outcome> => {
  const outcome = await playSeed(seed, isTraced)
  return outcome.violation !== undefined && !isTraced ? playSeed(seed, true) : outcome
}
