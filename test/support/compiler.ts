/** Compiles the C programs of the tests and the benchmark. */
import { execFileSync } from "node:child_process"
import { findProgram, installOnDebian } from "./redisServer.js"

/** Runs `cc`, and installs it first where that is possible. `purpose` says what needs it. */
export const compileC = (purpose: string, ...args: ReadonlyArray<string>): void => {
  if (findProgram("cc") === undefined) installOnDebian("gcc", "libc6-dev")
  if (findProgram("cc") === undefined) {
    throw new Error(`${purpose} needs the C compiler \`cc\`. Install it (Debian: apt-get install gcc libc6-dev).`)
  }
  execFileSync("cc", ["-O2", "-Wall", "-Werror", ...args], { stdio: "inherit" })
}
