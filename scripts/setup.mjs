// Installs the packages in each folder's package-lock.json, unless they are already installed, and compiles the Lua
// scripts. The arguments are the folders. The default is the repository root.
// Its static imports are Node's built-in modules, because it runs before any package is installed.
import { spawn } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"

const packagesOf = (lockfile) => JSON.parse(readFileSync(lockfile, "utf8")).packages

// npm writes the second file last, so an install that was cut short does not count as done.
// Optional packages are left out of the comparison: most of them are binaries for other platforms.
const isInstalled = (folder) => {
  try {
    const wanted = Object.entries(packagesOf(join(folder, "package-lock.json")))
    const installed = packagesOf(join(folder, "node_modules/.package-lock.json"))
    return wanted.every(([path, { optional, version }]) =>
      path === "" || optional || installed[path]?.version === version
    )
  } catch {
    return false
  }
}

const install = (folder) =>
  new Promise((resolve) => {
    const where = folder === "." ? "" : ` of ${folder}`
    console.log(`Installing the development dependencies${where}: npm ci`)
    const options = "--no-audit --no-fund --prefer-offline --loglevel=error"
    const child = spawn(`npm ci ${options}`, { cwd: folder, shell: true, stdio: ["ignore", "pipe", "pipe"] })
    let output = ""
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text) => {
        output += text
      })
    }
    child.on("close", (code) => {
      if (code !== 0) console.error(`npm ci${where} failed:\n${output}`)
      resolve(code === 0)
    })
  })

const folders = process.argv.length > 2 ? process.argv.slice(2) : ["."]
const installed = await Promise.all(folders.filter((folder) => !isInstalled(folder)).map(install))
if (installed.every(Boolean)) await import("./lua.mjs")
else process.exitCode = 1
