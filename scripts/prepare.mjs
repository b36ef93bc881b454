/**
 * npm runs this script after an installation. To install the package from git, npm clones the repository, runs this
 * script and packs the clone, so the script must build there. A developer's own `npm ci` starts in this folder and
 * needs only the Lua scripts, without which an editor reports errors.
 */
import "./lua.mjs"

if (process.env["INIT_CWD"] !== process.cwd()) {
  process.argv.push("effect4")
  await import("./build.mjs")
}
