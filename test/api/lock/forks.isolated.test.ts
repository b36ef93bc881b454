/** On a version of Effect where the forks of an effect cannot be found, a loss still stops them. */
import type * as Edition from "#edition"
import { vi } from "vitest"
import { forks } from "./forks.suite.js"

// What this function does when the field that it reads was renamed.
vi.mock("#edition", async (original) => {
  const edition = await original<typeof Edition>()
  const Internals: typeof Edition.Internals = {
    ...edition.Internals,
    trackForks: () => () => []
  }
  return { ...edition, Internals }
})

forks({ inPlace: false })
