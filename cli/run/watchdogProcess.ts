/** The watchdog as a child process of `dlock run`. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { spawn } from "node:child_process"
import { createInterface } from "node:readline"
import type { CommandError } from "../shared/errors.js"
import { notStarted } from "../shared/errors.js"
import { exitCode, started } from "./child.js"
import type { Deadlines } from "./watchdog.js"
import { dismissal, watchdogArgument } from "./watchdog.js"

export interface Watchdog {
  readonly update: (deadlines: Deadlines) => Effect.Effect<void>
  /** Sends the first deadlines. Returns whether the watchdog has confirmed them. */
  readonly watch: (deadlines: Deadlines) => Effect.Effect<boolean>
  /** Waits until the watchdog ends by itself. */
  readonly exitCode: Effect.Effect<number>
  /** Ends the watchdog and returns its exit code. */
  readonly dismiss: Effect.Effect<number>
}

const spawnWatchdog = Effect.map(
  started(() =>
    // The watchdog has its own session, because Ctrl-Z would freeze both processes.
    spawn(process.execPath, [__filename, watchdogArgument], {
      detached: true,
      // Node can depend on a variable such as LD_LIBRARY_PATH. Modules in NODE_OPTIONS are meant for `dlock run`.
      env: { ...process.env, NODE_OPTIONS: undefined },
      stdio: ["pipe", "pipe", "ignore"]
    })
  ),
  (child) => {
    const { stdin, stdout } = child
    // The exit code reports a dead watchdog.
    stdin.on("error", () => {})
    const answers = createInterface({ input: stdout })[Symbol.asyncIterator]()
    const update = (deadlines: Deadlines) => Effect.sync(() => void stdin.write(`${JSON.stringify(deadlines)}\n`))
    /** Whether the watchdog answers before it ends. */
    const isAnswered = Effect.map(Effect.promise(() => answers.next()), ({ done }) => done !== true)
    return {
      isReady: isAnswered,
      update,
      watch: (first: Deadlines) => Effect.andThen(update(first), isAnswered),
      exitCode: exitCode(child),
      dismiss: Effect.suspend(() => {
        stdin.end(`${dismissal}\n`)
        const timer = setTimeout(() => child.kill("SIGKILL"), 1000)
        return Effect.ensuring(exitCode(child), Effect.sync(() => clearTimeout(timer)))
      })
    }
  }
)

/** Starts a watchdog, and returns it once its program has loaded. */
export const startWatchdog: Effect.Effect<Watchdog, CommandError, Scope.Scope> = Effect.gen(function*() {
  const { isReady, ...watchdog } = yield* Effect.acquireRelease(spawnWatchdog, ({ dismiss }) => dismiss)
  if (yield* isReady) return watchdog
  return yield* notStarted(`its watchdog ended with exit code ${yield* watchdog.exitCode}`)
})
