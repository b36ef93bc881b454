/** `npm run lint`: runs luacheck on the Lua scripts. If luacheck cannot be installed, the check is left to CI. */
import { spawnSync } from "node:child_process"
import { installOnDebian } from "./redisServer.js"

const isMissing = () => spawnSync("luacheck", ["--version"]).error !== undefined

if (isMissing()) installOnDebian("lua-check")
if (!isMissing()) {
  process.exitCode = spawnSync("luacheck", ["--quiet", "src/internal/redis/lua"], { stdio: "inherit" }).status ?? 1
} else {
  console.error(
    "The Lua scripts were not checked: there is no luacheck. Install it (Debian: apt-get install lua-check; macOS: "
      + "brew install luacheck), or leave it to CI."
  )
  if (process.env["CI"] !== undefined) process.exitCode = 1
}
