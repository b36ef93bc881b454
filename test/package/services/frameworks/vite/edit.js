// Saves the server module that the argument names three times, while Vite runs it.
import * as fs from "node:fs"
import { setTimeout } from "node:timers/promises"
import { createServer } from "vite"

const [file] = process.argv.slice(2)
const vite = await createServer({ server: { middlewareMode: true, ws: false }, optimizeDeps: { noDiscovery: true } })
const source = fs.readFileSync(file, "utf8")
for (const version of [1, 2, 3]) {
  // Vite's watcher misses a save while it starts, and one that closely follows another.
  while ((await vite.ssrLoadModule(`/${file}`)).version !== version) {
    fs.writeFileSync(file, source.replace("version = 0", `version = ${version}`))
    await setTimeout(200)
  }
}
process.send("edited")
