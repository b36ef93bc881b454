/** What the tests of the recipes share. */
import { Cause, Effect, Exit } from "effect"
import { randomUUID } from "node:crypto"
import * as fs from "node:fs"
import { onTestFinished, vi } from "vitest"

/** The text of the call's failure, or "" if it succeeds. */
export const failureOf = <A, E, R>(call: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.exit(call), (exit) => Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "")

/** Collects the arguments of each `console.error` until the test ends. */
export const spyOnErrors = () => {
  const errors = vi.spyOn(console, "error").mockImplementation(() => {})
  onTestFinished(() => errors.mockRestore())
  return errors.mock.calls
}

/** Options of Node that keep a process alive as PM2 does, by listening on its IPC channel. */
export const likePm2 = ["--import", "data:text/javascript,process.on('message', () => {})"]

/** Saves an edited listing or example until the test ends, as a program that imports the sources. */
export const writeProgram = (code: string): URL => {
  // The compiler ignores a folder whose name starts with a dot.
  const folder = new URL(`.blocks-${randomUUID()}/`, import.meta.url)
  fs.mkdirSync(folder)
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  const file = new URL("program.ts", folder)
  fs.writeFileSync(file, code.replace(`"effect-dlock"`, `"../../../../src/index.js"`))
  return file
}
