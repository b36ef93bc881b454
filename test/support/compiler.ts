/** Compiles the C programs of the tests and the benchmark. */
import { execFileSync } from "node:child_process"
import { ensureTool } from "./tools.js"

export const compileC = (...args: ReadonlyArray<string>): void => {
  execFileSync(ensureTool("cc"), ["-O2", "-Wall", "-Werror", ...args], { stdio: "inherit" })
}
