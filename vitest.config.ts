import { fileURLToPath } from "node:url"
import { defineConfig } from "vitest/config"
import type { TestSpecification } from "vitest/node"
import { BaseSequencer } from "vitest/node"
import "./scripts/lua.mjs"
import { longestFirst } from "./test/support/longestFirst.js"

const file = (path: string) => fileURLToPath(new URL(path, import.meta.url))

// IOREDIS=5 runs everything on the oldest supported major. Child processes get it from the tsconfig that tsx reads.
const ioredis5 = process.env["IOREDIS"] === "5"
/** What `npm test` runs: most mistakes show here first. `npm run test:all` runs the rest. */
const coreTests = [
  "test/{dlock,engine,fanout,machines,simulation}/**/*.test.ts",
  // The contract of the store ports, in memory and on Redis.
  "test/store/{memory,redis,grace}.test.ts",
  "test/store/flights/flights.test.ts",
  "test/layering.test.ts"
]
/** These depend on what a whole process has done before, such as its metrics, memory or uncaught errors. */
const coreAloneTests = [
  "test/dlock/{assumptions,errors,exporting.effect4,held,kept,telemetry}.test.ts",
  "test/engine/{alarm,throwing.effect4}.test.ts",
  "test/fanout/released.effect4.test.ts"
]
const storeTests = ["test/store/**/*.test.ts", "test/support/lua/**/*.test.ts"]
/** Several files run in one process, because loading Effect takes longer than most of them. */
const sharing = { isolate: false }
const packageTests = ["test/package.test.ts"]
/** These measure times, so they run one file at a time, after all others. */
const timedTests = ["test/cost/**/*.test.ts", "test/faults/latency.test.ts"]
const faultsTests = ["test/faults/**/*.test.ts"]
/** Several servers or processes each: `npm run test:servers`. */
const serversTests = ["test/servers/**/*.test.ts", "test/cli/**/*.test.ts"]
/** They install the packages, and make the site: two minutes of a core each. */
const heavyTests = ["test/package/{install,bundles,oldest}.test.ts", "test/servers/site.test.ts"]
/** Tests that only compute can take long on a busy machine. */
const patient = { testTimeout: 600_000, hookTimeout: 600_000 }
/** Clients other than ioredis. Their packages are in that folder. */
const clientsTests = ["test/clients/**/*.test.ts"]

class LongestFirst extends BaseSequencer {
  override async sort(files: Array<TestSpecification>): Promise<Array<TestSpecification>> {
    return longestFirst(await super.sort(files))
  }
}

export default defineConfig({
  resolve: {
    alias: [
      // The package's own name means its sources, never a build that may be old.
      { find: /^effect-dlock$/, replacement: file("src/index.ts") },
      { find: /^effect-dlock\/(.*)$/, replacement: file("src/$1.ts") },
      ...(ioredis5 ? [{ find: /^ioredis$/, replacement: "ioredis5" }] : [])
    ]
  },
  test: {
    pool: "forks",
    // More than the cores that CI has, because many tests wait most of the time.
    maxWorkers: 3,
    sequence: { sequencer: LongestFirst },
    testTimeout: 120_000,
    hookTimeout: 30_000,
    // One line for each file, and what a test logs only when it fails.
    reporters: ["default", "./test/support/summary.ts"],
    slowTestThreshold: 120_000,
    silent: "passed-only",
    // Node loads the package of a release as it is.
    server: { deps: { external: [/\/\.unpacked\/[^/]+\/package\//] } },
    ...(ioredis5
      ? {
        setupFiles: ["./test/support/ioredis5.mjs"],
        env: {
          TSX_TSCONFIG_PATH: file("tsconfig.ioredis5.json"),
          NODE_OPTIONS: `--import ${file("test/support/ioredis5.mjs")}`
        }
      }
      : {}),
    // Tests that compute come first, then those that depend on timers, and then those that measure times.
    projects: [
      {
        extends: true,
        test: {
          name: "core",
          include: coreTests,
          exclude: coreAloneTests,
          globalSetup: ["./test/support/globalSetup.ts"],
          ...sharing
        }
      },
      {
        extends: true,
        test: {
          name: "core-alone",
          include: coreAloneTests,
          globalSetup: ["./test/support/globalSetup.ts"]
        }
      },
      {
        extends: true,
        test: {
          name: "store",
          include: storeTests,
          exclude: coreTests,
          globalSetup: ["./test/support/globalSetup.ts"],
          ...sharing
        }
      },
      {
        extends: true,
        test: {
          name: "package",
          include: packageTests,
          globalSetup: ["./test/package/globalSetup.ts"],
          ...patient
        }
      },
      {
        extends: true,
        test: {
          name: "rest",
          include: ["test/**/*.test.ts", "examples/*.test.ts"],
          exclude: [
            coreTests,
            storeTests,
            packageTests,
            timedTests,
            faultsTests,
            serversTests,
            heavyTests,
            clientsTests
          ].flat(),
          globalSetup: ["./test/support/globalSetup.ts"]
        }
      },
      {
        extends: true,
        test: {
          name: "clients",
          include: clientsTests,
          globalSetup: ["./test/support/globalSetup.ts"]
        }
      },
      {
        extends: true,
        test: {
          name: "faults",
          include: faultsTests,
          exclude: timedTests,
          globalSetup: ["./test/support/globalSetup.ts", "./test/faults/globalSetup.ts"],
          sequence: { groupOrder: 1 }
        }
      },
      {
        extends: true,
        test: {
          name: "servers",
          include: serversTests,
          exclude: heavyTests,
          globalSetup: [
            "./test/support/globalSetup.ts",
            "./test/faults/globalSetup.ts",
            "./test/cli/globalSetup.ts",
            "./test/package/globalSetup.ts"
          ],
          sequence: { groupOrder: 1 }
        }
      },
      {
        extends: true,
        test: {
          name: "heavy",
          include: heavyTests,
          globalSetup: ["./test/package/globalSetup.ts"],
          ...patient
        }
      },
      {
        extends: true,
        test: {
          name: "timed",
          include: timedTests,
          globalSetup: ["./test/support/globalSetup.ts", "./test/faults/globalSetup.ts"],
          maxWorkers: 1,
          sequence: { groupOrder: 2 }
        }
      }
    ]
  }
})
