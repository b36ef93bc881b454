/** For Stryker's mutations of the calls: the quick tests of the public API, in one process. */
import { defineConfig } from "vitest/config"
import base from "../../../vitest.config.js"

export default defineConfig({
  resolve: { ...base.resolve },
  test: {
    include: [
      "test/api/promise/*.test.ts",
      "test/api/fanout/fanout.test.ts",
      "test/internal/flight/{flightEngine,cacheReads}.test.ts",
      "test/api/options/{options,durationObjects.effect4,invalidOptions}.test.ts",
      "test/internal/diagnostics/foreignErrors.test.ts"
    ],
    globalSetup: "./test/support/globalSetup.ts",
    setupFiles: "./test/tooling/mutations/onlyMemory.ts",
    // Many mutations leave a test waiting for ever.
    testTimeout: 5_000,
    isolate: false,
    fileParallelism: false
  }
})
