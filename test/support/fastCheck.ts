/** fast-check with a fixed seed, so that each run tries the same cases. `SEED=7` tries others. */
import { configureGlobal } from "fast-check"

configureGlobal({ seed: Number(process.env["SEED"] ?? 1) })

export * from "fast-check"
