// Runs npm scripts in parallel: `node scripts/together.mjs check lint`.
// Prints one line for each script that passes, and the full output of each script that fails.
import { spawn } from "node:child_process"

const run = (script) =>
  new Promise((resolve) => {
    const from = performance.now()
    const child = spawn(`npm run -s ${script}`, { shell: true, stdio: ["ignore", "pipe", "pipe"] })
    let output = ""
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text) => {
        output += text
      })
    }
    child.on("close", (code) => {
      const seconds = Math.round((performance.now() - from) / 1_000)
      console.log(code === 0 ? ` ✓ ${script} ${seconds} s` : ` ✗ ${script}\n${output.trimEnd()}\n`)
      resolve(code === 0)
    })
  })

const passed = await Promise.all(process.argv.slice(2).map(run))
process.exitCode = passed.every(Boolean) ? 0 : 1
