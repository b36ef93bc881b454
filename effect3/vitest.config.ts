import { fileURLToPath } from "node:url"
import { defineConfig } from "vitest/config"
import type { TestSpecification } from "vitest/node"
import { BaseSequencer } from "vitest/node"
import "../scripts/lua.mjs"
import { longestFirst } from "../test/support/longestFirst.js"
import { plugin } from "./resolve.mjs"

const root = fileURLToPath(new URL("..", import.meta.url))
const file = (path: string) => `${root}${path}`

/** As in the configuration for Effect 4. */
const ioredis5 = process.env["IOREDIS"] === "5"

/**
 * What `npm run test:all` runs of it: the public API, on memory and on Redis. That reaches each difference between the
 * editions that the contracts of the stores can reach. `npm run test:effect3` runs these contracts and the rest, too.
 */
const core = ["test/dlock/**/*.test.ts", "test/fanout/**/*.test.ts", "test/http/**/*.test.ts"]
/** They depend on what a process has done before, and `npm run test:all` runs several files of the core in each. */
const alone = [
  "test/dlock/held.test.ts",
  "test/dlock/assumptions.test.ts",
  "test/dlock/errors.test.ts",
  "test/dlock/telemetry.test.ts"
]
const timed = ["test/faults/**/*.test.ts", "test/cost/**/*.test.ts"]
/** What does not depend on Effect, or is about the repository; and `npm run test:servers`. */
const once = [
  "test/cli/**",
  "test/clients/**",
  "test/docs.test.ts",
  "test/layering.test.ts",
  "test/package.test.ts",
  "test/package/{install,bundles,oldest}.test.ts",
  "test/machines/**",
  "test/mutations/**",
  "test/recipes/**",
  "test/servers/**"
]
/** What Effect 3 has nothing of. */
const effect4 = "test/**/*.effect4.test.ts"

class LongestFirst extends BaseSequencer {
  override async sort(files: Array<TestSpecification>): Promise<Array<TestSpecification>> {
    return longestFirst(await super.sort(files))
  }
}

export default defineConfig({
  root,
  plugins: [plugin],
  resolve: {
    alias: [
      { find: /^effect-dlock$/, replacement: file("src/index.ts") },
      { find: /^effect-dlock\/(.*)$/, replacement: file("src/$1.ts") },
      ...(ioredis5 ? [{ find: /^ioredis$/, replacement: "ioredis5" }] : [])
    ]
  },
  test: {
    pool: "forks",
    maxWorkers: 3,
    minWorkers: 3,
    sequence: { sequencer: LongestFirst },
    testTimeout: 120_000,
    hookTimeout: 30_000,
    reporters: ["default", file("test/support/summary.ts")],
    slowTestThreshold: 120_000,
    silent: "passed-only",
    setupFiles: ioredis5 ? [file("test/support/ioredis5.mjs")] : [],
    // Child processes are told by what they inherit.
    env: {
      EFFECT: "3",
      NODE_OPTIONS: `--import ${new URL("register.mjs", import.meta.url).href}${
        ioredis5 ? ` --import ${file("test/support/ioredis5.mjs")}` : ""
      }`,
      ...(ioredis5 ? { TSX_TSCONFIG_PATH: file("tsconfig.ioredis5.json") } : {})
    },
    projects: [
      {
        extends: true,
        test: {
          name: "core",
          include: core,
          exclude: [...alone, effect4],
          globalSetup: [file("test/support/globalSetup.ts")]
        }
      },
      {
        extends: true,
        test: { name: "alone", include: alone, globalSetup: [file("test/support/globalSetup.ts")] }
      },
      {
        extends: true,
        test: {
          name: "rest",
          include: ["test/**/*.test.ts"],
          exclude: [...core, ...timed, ...once, effect4],
          globalSetup: [file("test/support/globalSetup.ts")]
        }
      },
      {
        extends: true,
        test: {
          name: "faults",
          include: timed,
          globalSetup: [file("test/support/globalSetup.ts"), file("test/faults/globalSetup.ts")],
          poolOptions: { forks: { singleFork: true } }
        }
      }
    ]
  }
})
