/** Random numbers from a fixed seed, so that each run draws the same ones. `SEED=7` tries others. */
import { make } from "../simulation/random.js"

export const seed = (): number => Number(process.env["SEED"] ?? 1)

/** Use it in place of `Math.random`. `spawnWorker` gives each process a seed of its own. */
export const random = make(seed()).next
