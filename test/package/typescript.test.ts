/** The oldest TypeScript that the README names, and the module resolutions under which each edition has types. */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { lazy } from "../../src/internal/util/values.js"
import { editions, failure, link, project, run, workspace } from "./consumers.js"
import { npm } from "./installed.js"
import { locked } from "./versions.js"

const [compiler, forEffect] = [project("typescript"), project("typescript-for-effect")]

beforeAll(async () => {
  await npm(compiler, "--prefer-offline", "typescript@5.4.2", "@types/node@20.12.14")
  await npm(forEffect, "--prefer-offline", "typescript@5.9.3", locked("@types/node"))
})

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

// With `skipLibCheck`, a type that the compiler does not understand silently becomes `any`.
const program = `
import { Dlock, DlockPromise, type Fanout } from "effect-dlock"

const locks = DlockPromise.make(Dlock.layerMemory)
export const token: Promise<number> = locks.withLock("k", async (lock) => lock.fencingToken, { wait: "5 seconds" })
export const keyOf = (error: unknown) => error instanceof DlockPromise.LockAcquisitionError && error.key
// @ts-expect-error not a duration
locks.acquire("k", { wait: true })
// @ts-expect-error the result is a number
locks.fanout("id", async () => 1, { keep: (result) => result.length })

interface Row { id: bigint; at: Date | null; photo?: Buffer; tags: Set<string>; children: Map<string, Array<Row>> }
export const storable = (row: Row): Fanout.Storable<Row> => row
// @ts-expect-error another typed array
export const floats = (row: { all: Float32Array }): Fanout.Storable<typeof row> => row
`

const withEffect = `
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"

const token = Dlock.withLock((lock) => Effect.succeed(lock.fencingToken), "k")
export const typed: Effect.Effect<number, { readonly _tag: string }, Dlock.Dlock> = token
// @ts-expect-error the call can fail
export const infallible: Effect.Effect<number, never, Dlock.Dlock> = token
`

for (const edition of editions) {
  const consumer = lazy(() => link(edition))

  it(`The Effect API of the edition for Effect ${edition.major} has its types in TypeScript 5.9`, async () => {
    // In an ES module, and in CommonJS.
    const files = ["mts", "cts"].map((extension) => path.join(consumer(), `withEffect.${extension}`))
    for (const file of files) fs.writeFileSync(file, withEffect)
    await run(
      forEffect,
      "node_modules/.bin/tsc",
      "--noEmit",
      "--strict",
      "--skipLibCheck",
      "--module",
      "nodenext",
      ...files
    )
  })

  it(`The promise API of the edition for Effect ${edition.major} has its types in TypeScript 5.4`, async () => {
    const file = path.join(consumer(), "main.ts")
    fs.writeFileSync(file, program)
    const flags = ["--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--lib", "es2022"]
    const compile = (module: string, resolution: string) =>
      run(compiler, "node_modules/.bin/tsc", ...flags, "--module", module, "--moduleResolution", resolution, file)
    if (edition.major === 3) {
      await compile("commonjs", "node")
    } else {
      await compile("esnext", "bundler")
      assert.include(await failure(compile("commonjs", "node")), "Cannot find module 'effect-dlock'")
    }
  })
}
