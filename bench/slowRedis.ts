/**
 * A slow Redis gets three times the calls that it can serve. It fails if this library loses a held lock, keeps less than
 * 70 % of the capacity, or is not back to normal within 15 s. It needs Linux.
 *
 *   npm run bench -- slow-redis
 */
import { Redis } from "ioredis"
import { fork } from "node:child_process"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { bundle } from "../test/support/bundle.js"
import type { RedisServer } from "../test/support/redisServer.js"
import { startRedis } from "../test/support/redisServer.js"

type SlowDown = (server: RedisServer, isOver: () => boolean) => Promise<unknown>

/** Two other clients send commands that take 250 ms each. */
const bySlowCommands: SlowDown = ({ url }, isOver) =>
  Promise.all([new Redis(url), new Redis(url)].map(async (client) => {
    while (!isOver()) await client.call("DEBUG", "SLEEP", 0.25)
    client.disconnect()
  }))

const coreShare = 0.03

/** Freezes the server whenever it has used its share of a core, as the CPU limit of a container does. */
const byCpuLimit: SlowDown = async (server, isOver) => {
  const usedMillis = () => parseInt(readFileSync(`/proc/${server.pid}/schedstat`, "utf8")) / 1e6
  while (!isOver()) {
    const [startedAt, before] = [performance.now(), usedMillis()]
    await sleep(3)
    server.freeze()
    const owedMillis = startedAt + (usedMillis() - before) / coreShare - performance.now()
    if (owedMillis > 0) await sleep(owedMillis)
    server.thaw()
  }
}

await bundle(new URL("slowRedisWorker.ts", import.meta.url), new URL(".build/", import.meta.url))
console.log("| library | instances | capacity | in the peak | locks lost | back to normal (s) |")
console.log("| --- | --- | --- | --- | --- | --- |")
for (const [instances, slowDown] of [[1, bySlowCommands], [8, byCpuLimit]] as const) {
  for (const library of ["effect-dlock", "redis-semaphore"]) {
    const server = await startRedis({ args: ["--enable-debug-command", "yes"] })
    const args = [server.url, library, String(instances)]
    const worker = fork(new URL(".build/slowRedisWorker.js", import.meta.url), args, { execArgv: [] })
    await Promise.race([once(worker, "message"), once(worker, "exit")])
    await slowDown(server, () => worker.exitCode !== null || worker.signalCode !== null)
    await server.stop()
    if (worker.exitCode !== 0) process.exitCode = 1
  }
}
