/** `npm run lint`: runs luacheck on the Lua scripts. Where there is no luacheck, the check is left to CI. */
import { spawnSync } from "node:child_process"
import { ensureTool, isCI } from "./tools.js"

try {
  const { status } = spawnSync(ensureTool("luacheck"), ["--quiet", "src/internal/redis/lua"], { stdio: "inherit" })
  process.exitCode = status ?? 1
} catch (error) {
  console.error(`The Lua scripts were not checked. ${error instanceof Error ? error.message : error}`)
  if (isCI()) process.exitCode = 1
}
