/** The commands of `dlock`, and how the process ends. */
import * as NodeStdio from "@effect/platform-node-shared/NodeStdio"
import * as NodeTerminal from "@effect/platform-node-shared/NodeTerminal"
import * as Cause from "effect/Cause"
import * as CliConfig from "effect/cli/CliConfig"
import * as CliError from "effect/cli/CliError"
import * as CliOutput from "effect/cli/CliOutput"
import * as Command from "effect/cli/Command"
import * as GlobalFlag from "effect/cli/GlobalFlag"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as Layer from "effect/Layer"
import * as Path from "effect/Path"
import * as Predicate from "effect/Predicate"
import { ChildProcessSpawner, make as makeSpawner } from "effect/process/ChildProcessSpawner"
import * as References from "effect/References"
import * as fs from "node:fs"
import { constants } from "node:os"
import * as path from "node:path"
import { isatty } from "node:tty"
import { escaped } from "../src/internal/util/listed.js"
import { board } from "./board/command.js"
import { cancel } from "./cancel/command.js"
import { cron } from "./cron/command.js"
import { forget } from "./forget/command.js"
import { inspect } from "./inspect/command.js"
import { ls } from "./ls/command.js"
import { pause, resume } from "./pause/command.js"
import { release } from "./release/command.js"
import { run } from "./run/command.js"
import { forwardsSignals } from "./run/forwarding.js"
import { exitCodeOf, formatError } from "./shared/errors.js"
import { toJson } from "./shared/json.js"
import { dlock } from "./shared/settings.js"
import { afterOutput } from "./shared/streams.js"
import { top } from "./top/command.js"

const root = dlock.pipe(
  Command.withDescription("Run commands under distributed locks, and inspect and release those locks."),
  Command.withSubcommands([run, ls, cron, pause, resume, inspect, release, cancel, forget, top, board])
)

/** Arguments after `--` belong to the command that `dlock run` starts. */
const isJson = (): boolean => {
  const flag = process.argv.indexOf("--json")
  const command = process.argv.indexOf("--")
  return flag !== -1 && (command === -1 || flag < command)
}

/** The fields that an error of this library adds to its message. */
const detailsOf = (error: unknown): object => {
  if (!Predicate.hasProperty(error, "_tag")) return {}
  return Object.fromEntries(Object.entries(error).filter(([name]) => name !== "cause" && !name.startsWith("~")))
}

const printError = (error: unknown, advice = ""): void => {
  const message = `${formatError(error)}${advice}`
  process.stderr.write(`${isJson() ? toJson({ ...detailsOf(error), message }) : `dlock: ${escaped(message)}`}\n`)
}

/** Reports a usage error in one line, because a full page of help would bury it. */
const presenter: CliOutput.Presenter = {
  present: (event) => {
    if (event._tag !== "InvalidInvocation") return CliOutput.defaultPresenter.present(event)
    const example = event.helpDoc.examples?.[0]?.command ?? `${event.commandPath.join(" ")} --help`
    return Effect.sync(() => printError(event.errors[0], `. Try: ${example}`))
  }
}

/** Stubs for services that Effect's CLI requires but `dlock` never uses, which keeps Node's out of the bundle. */
const stubs = Layer.mergeAll(
  FileSystem.layerNoop({}),
  Path.layer,
  Layer.succeed(ChildProcessSpawner, makeSpawner(() => Effect.die("unused")))
)

const platform = Layer.mergeAll(
  stubs,
  NodeStdio.layer,
  NodeTerminal.layer,
  CliOutput.layerPresenter(presenter),
  CliConfig.layer({ builtIns: [GlobalFlag.Help, GlobalFlag.Version, GlobalFlag.Completions] })
)

/** The version of the package that contains this file. */
const version = (): string => {
  const { version } = JSON.parse(fs.readFileSync(path.join(__dirname, "../package.json"), "utf8"))
  return version
}

/** Whether SIGINT has arrived. */
let isInterrupted = false

const dieBy = (signal: NodeJS.Signals): void => {
  process.removeAllListeners(signal)
  process.kill(process.pid, signal)
}

/** How long the last output can wait for a full pipe after a signal. */
const lastOutputMillis = 1000

/**
 * Ends this process. After Ctrl-C in a terminal it dies by SIGINT, because a script that runs `dlock` stops only then.
 * After any exit code it would continue with its next line.
 */
const exitProcess = (): never => {
  if (isInterrupted && process.exitCode === 128 + constants.signals.SIGINT && (isatty(0) || isatty(2))) {
    dieBy("SIGINT")
  }
  process.exit()
}

const onExit = (exit: Exit.Exit<void, unknown>): void => {
  if (Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)) {
    const error = Cause.squash(exit.cause)
    process.exitCode = exitCodeOf(error)
    if (!CliError.isCliError(error)) printError(error)
  }
  // The driver keeps a timer for two seconds after a lost connection.
  afterOutput(exitProcess)
}

export const start = (): void => {
  const fiber = Effect.runFork(
    Command.run(root, { version: version() }).pipe(
      Effect.provide(platform),
      // Problems are reported once, at the end.
      Effect.provideService(References.MinimumLogLevel, "None")
    )
  )
  fiber.addObserver(onExit)
  const onSignal = (signal: NodeJS.Signals) => {
    isInterrupted ||= signal === "SIGINT"
    // A running command gets the signal instead.
    if (forwardsSignals()) return
    process.exitCode = 128 + constants.signals[signal]
    Effect.runFork(Fiber.interrupt(fiber))
    // `process.exit` would wait for the thread that writes.
    fiber.addObserver(() => void setTimeout(() => dieBy(signal), lastOutputMillis))
  }
  for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const) {
    const preloaded = process.listeners(signal)
    process.on(signal, onSignal)
    // A module in NODE_OPTIONS, such as a tracing agent, would exit while the command is still stopping.
    for (const listener of preloaded) process.off(signal, listener)
  }
  // This one ends the process by default, unless such a module listens for it.
  process.removeAllListeners("SIGQUIT")
  // The reader has stopped, as in `dlock ls | head`.
  process.stdout.on("error", () => process.exit())
}
