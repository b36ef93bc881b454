/** fast-check with the seed of random.ts, so that each run tries the same cases. */
import { configureGlobal } from "fast-check"
import { seed } from "./random.js"

configureGlobal({ seed: seed() })

export * from "fast-check"
