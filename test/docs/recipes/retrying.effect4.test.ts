/** The listings of docs/errors.md retry a call that an outage has failed, but never a job that has started. */
import { Effect, Layer } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import * as fs from "node:fs"
import { afterAll, expect, it } from "vitest"
import { listingsOf } from "../listings.js"

const root = new URL("../../../", import.meta.url)
const folder = new URL(`test/docs/recipes/.blocks-retrying-${process.pid}/`, root)
fs.mkdirSync(folder, { recursive: true })
afterAll(() => fs.rmSync(folder, { recursive: true }))

const listings = listingsOf("docs/errors.md")

/** An inner `withLock` fails with the same `operation` as the outer one. */
const outage = new Dlock.BackendError({ operation: "withLock", reason: "Timeout", outcome: "Unknown", cause: "down" })

/** The listing, with a job that counts its runs and then fails. */
const load = async (index: number, job: RegExp, failingJob: string) => {
  const code = listings[index]!
  expect(code).toMatch(job)
  const file = new URL(`${index}.ts`, folder)
  fs.writeFileSync(file, `export const job = { runs: 0, error: undefined }\n${code.replace(job, failingJob)}`)
  const module = await import(file.pathname)
  module.job.error = outage
  return module
}

/** Its first two calls of `withLock` fail. */
const recovering = Layer.effect(
  Dlock.Dlock,
  Effect.map(Dlock.Dlock, (dlock): Dlock.Service => {
    let calls = 0
    return {
      ...dlock,
      withLock: (...args) => Effect.suspend(() => ++calls > 2 ? dlock.withLock(...args) : Effect.fail(outage))
    }
  })
).pipe(Layer.provide(Dlock.layerMemory))

it("With Effect", async () => {
  const { job, report } = await load(
    0,
    /Effect\.log\(.*?\)/,
    "Effect.suspend(() => (job.runs++, Effect.fail(job.error)))"
  )
  const call: Effect.Effect<void, unknown, Dlock.Dlock> = report
  expect(await Effect.runPromise(Effect.provide(Effect.flip(call), recovering))).toBeInstanceOf(Dlock.BackendError)
  expect(job.runs).toBe(1)
})

it("With promises", async () => {
  const { job, report } = await load(1, /console\.log\(.*\)/, "job.runs++; throw job.error")
  await using locks = DlockPromise.make(recovering)
  await expect(report(locks, new AbortController().signal)).rejects.toBeInstanceOf(Dlock.BackendError)
  expect(job.runs).toBe(1)

  // A closed instance fails as in an outage, so only the signal ends these retries.
  await locks.close()
  await expect(report(locks, AbortSignal.abort())).rejects.toHaveProperty("name", "AbortError")
})
