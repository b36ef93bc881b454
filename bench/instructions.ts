/**
 * Counts the instructions that Redis executes for one call that is not batched. Unlike a time, the count hardly depends
 * on the load of the machine, so it shows small changes to the Lua scripts. It leaves out the work of the kernel.
 *
 *   npm run bench -- instructions
 *   npm run bench -- instructions "a lock on"    only the calls whose title contains this
 */
import { Redis } from "ioredis"
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { DlockPromise } from "../src/index.js"
import { killOnExit, onProcessEnd } from "../test/support/children.js"
import { ensureRedisServer, freePort } from "../test/support/redisServer.js"
import { ensureTool } from "../test/support/tools.js"
import { redisSemaphore } from "./contenders/redisSemaphore.js"
import { orderKey } from "./support/memory.js"

const warmUpCalls = 100
const countedCalls = 500

const valgrind = ensureTool("valgrind")
const dir = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-instructions-"))
const port = await freePort()
const url = `redis://127.0.0.1:${port}`
const server = spawn(valgrind, [
  // An unpacked Redis is started by a script.
  "--trace-children=yes",
  ...["--quiet", "--tool=callgrind", `--callgrind-out-file=${dir}/dump`, ensureRedisServer()],
  // The periodic work of Redis would count too, so it runs as rarely as it can.
  ...["--bind", "127.0.0.1", "--port", String(port), "--save", "", "--dir", dir, "--hz", "1"]
], { stdio: ["ignore", "ignore", "inherit"] })
killOnExit(server)
onProcessEnd(() => fs.rmSync(dir, { recursive: true, force: true }))
void once(server, "exit").then(() => {
  console.error("Redis has ended under valgrind.")
  process.exit(1)
})

const control = (command: "--zero" | "--dump") =>
  execFileSync("callgrind_control", [command, String(server.pid)], { stdio: "ignore" })

let dumps = 0

const instructionsOf = async (call: () => PromiseLike<unknown>): Promise<number> => {
  for (let i = 0; i < warmUpCalls; i++) await call()
  control("--zero")
  for (let i = 0; i < countedCalls; i++) await call()
  control("--dump")
  const dump = fs.readFileSync(path.join(dir, `dump.${++dumps}`), "utf8")
  return Number(/^(?:summary|totals): (\d+)/m.exec(dump)?.[1]) / countedCalls
}

// Redis takes seconds to start under valgrind, and refuses connections until then.
const admin = new Redis(url, { maxRetriesPerRequest: null }).on("error", () => {})
const [, name, version] = /.*^(redis|valkey)_version:(\S+)/ms.exec(await admin.info("server")) ?? []

const locks = DlockPromise.make({ url, commandTimeout: "30 seconds" })
// A process takes up to a minute to notice another policy, so this one is made after the change.
let pinning: Promise<typeof locks> | undefined
const underVolatileLru = async () => {
  await admin.config("SET", "maxmemory", "1gb")
  await admin.config("SET", "maxmemory-policy", "volatile-lru")
  return DlockPromise.make({ url, commandTimeout: "30 seconds" })
}
const pinnedLock = async (key: string) => (await (pinning ??= underVolatileLru())).withLock(key, nothing)
const peer = await redisSemaphore.open(url)
const nothing = async () => []
const kilobyte = async () => "x".repeat(1_000)
let orders = 0

const calls: Record<string, () => PromiseLike<unknown>> = {
  "a lock of redis-semaphore": () => peer.calls!.lock!(orderKey(orders++), nothing),
  "a lock on a new key": () => locks.withLock(orderKey(orders++), nothing),
  "a lock on the same key": () => locks.withLock("order", nothing),
  "a cache hit of 1 KB": () => locks.fanout(`product:${orders++ % 20}`, kilobyte, { keep: "1 hour" }),
  "a fanout of 1 KB on a new id": () => locks.fanout(orderKey(orders++), kilobyte),
  "a lock on a new key, under volatile-lru": () => pinnedLock(orderKey(orders++)),
  "a lock on the same key, under volatile-lru": () => pinnedLock("order")
}

console.log(`| ${name} ${version} | thousands of instructions |\n| --- | --- |`)
for (const [title, call] of Object.entries(calls)) {
  if (!title.includes(process.argv[2] ?? "")) continue
  console.log(`| ${title} | ${Math.round(await instructionsOf(call) / 1000)} |`)
}
// The client of the peer cannot be closed.
process.exit()
