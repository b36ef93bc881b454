/** The tests that run for a mutation of the scripts. Vitest starts hundreds of times, so it prepares only a server. */
import { defineConfig } from "vitest/config"
import base from "../../../vitest.config.js"

const { projects: _, ...test } = base.test!

export default defineConfig({
  ...base,
  test: {
    ...test,
    globalSetup: ["./test/support/globalSetup.ts"],
    // Only the mutated file and the generated scripts differ from one run to the next.
    fsModuleCache: true,
    fsModuleCachePath: ".modules"
  }
})
