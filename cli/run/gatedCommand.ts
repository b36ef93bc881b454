/** Starts a command in a shell that waits at a gate, so that its session is known before it runs. */
import * as Effect from "effect/Effect"
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import type { Writable } from "node:stream"
import type { CommandError } from "../shared/errors.js"
import { exitCode, started } from "./child.js"
import { bytesOfArguments, bytesOfVariables, inheritedDescriptors } from "./inheritance.js"
import type { Session } from "./session.js"
import { sessionOf } from "./session.js"

export interface Gated {
  readonly session: Session
  /** Lets the command run. */
  readonly open: Effect.Effect<void>
  readonly exitCode: Effect.Effect<number>
}

/** The shell reads its script from this descriptor. Shells only know descriptors with one digit. */
const gateDescriptor = [3, 4, 5, 6, 7, 8, 9].find((descriptor) => !inheritedDescriptors.includes(descriptor)) ?? 9

/** The command does not run until the watchdog knows its deadlines. */
const gate = `dlock_do=
while IFS= read -r dlock_line <&${gateDescriptor}; do
  dlock_do="$dlock_do$dlock_line
"
done
eval "$dlock_do"`

const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`

const toByteString = (text: string): string => Buffer.from(text).toString("latin1")

const isName = /^[a-z_]\w*$/i

/**
 * The shell replaces itself with the command, whose arguments and variables stay the same byte for byte. Some shells
 * drop variables with a name like `spring.datasource.url`. `env` adds those, so the list of processes shows them for a
 * moment.
 */
const execScript = (command: ReadonlyArray<string>): string => {
  const nameOf = (variable: string) => variable.slice(0, variable.indexOf("="))
  const undecodable = bytesOfVariables()
  const exported = undecodable.filter((variable) => isName.test(nameOf(variable)))
  const dropped = [
    ...undecodable.filter((variable) => !isName.test(nameOf(variable))),
    ...Object.entries(process.env)
      .filter(([name]) => !isName.test(name) && !name.includes("\ufffd"))
      .map(([name, value]) => toByteString(`${name}=${value}`))
  ]
  // `env` would read a command that contains `=` as a variable.
  const env = dropped.length > 0 && command[0]?.includes("=") === false
    ? `/usr/bin/env -- ${dropped.map(quoted).join(" ")} `
    : ""
  const args = bytesOfArguments(command.length).map((bytes, i) =>
    bytes === undefined ? `"\${${i + 1}}"` : quoted(bytes)
  )
  return [
    "unset dlock_do dlock_line",
    ...exported.map((variable) => `export ${nameOf(variable)}=${quoted(variable.slice(nameOf(variable).length + 1))}`),
    `exec ${env}${args.every((arg) => arg.startsWith("\"")) ? `"$@"` : args.join(" ")} ${gateDescriptor}<&-\n`
  ].join("\n")
}

export const startGated = (
  command: ReadonlyArray<string>,
  env: Readonly<Record<string, string>>
): Effect.Effect<Gated, CommandError> => {
  const stdio = Array.from(
    { length: Math.max(gateDescriptor, ...inheritedDescriptors) + 1 },
    (_, descriptor) => descriptor < 3 || inheritedDescriptors.includes(descriptor) ? descriptor : "ignore"
  )
  return Effect.map(
    started(() =>
      spawn("/bin/sh", ["-c", gate, "dlock", ...command], {
        // The command gets its own session and process group, so everything that it starts can be ended with it.
        detached: true,
        env: { ...process.env, ...env },
        stdio: stdio.map((entry, descriptor) => descriptor === gateDescriptor ? "pipe" : entry)
      })
    ),
    (child) => {
      assert(child.pid !== undefined, "a process that has started has an id")
      // SAFETY: this entry of `stdio` is a writable pipe.
      const pipe = child.stdio[gateDescriptor as 3] as Writable
      // A command that was ended while it waited reads nothing.
      pipe.on("error", () => {})
      return {
        session: sessionOf(child.pid),
        open: Effect.sync(() => void pipe.end(execScript(command), "latin1")),
        exitCode: exitCode(child)
      }
    }
  )
}
