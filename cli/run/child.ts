/** Child processes as effects. */
import * as Effect from "effect/Effect"
import assert from "node:assert/strict"
import type { ChildProcess } from "node:child_process"
import { constants } from "node:os"
import type { CommandError } from "../shared/errors.js"
import { notStarted } from "../shared/errors.js"

/** Fails with the system's message, such as `spawn E2BIG`. */
export const started = <Child extends ChildProcess>(spawn: () => Child): Effect.Effect<Child, CommandError> =>
  Effect.callback((resume) => {
    const fail = (error: unknown) =>
      resume(Effect.fail(notStarted(error instanceof Error ? error.message : String(error))))
    try {
      const child = spawn()
      child.once("error", fail)
      child.once("spawn", () => resume(Effect.succeed(child)))
    } catch (error) {
      fail(error)
    }
  })

/** Waits for the end of the process. If a signal ended it, the exit code is 128 plus the signal, as in a shell. */
export const exitCode = (child: ChildProcess): Effect.Effect<number> =>
  Effect.callback((resume) => {
    const end = (code: number | null, signal: NodeJS.Signals | null) =>
      resume(Effect.sync(() => {
        if (code !== null) return code
        assert(signal !== null, "a process ends with a code or a signal")
        return 128 + constants.signals[signal]
      }))
    if (child.exitCode !== null || child.signalCode !== null) return end(child.exitCode, child.signalCode)
    child.once("exit", end)
    return Effect.sync(() => void child.off("exit", end))
  })
