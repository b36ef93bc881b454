/**
 * One key gets more calls than it can serve, and each has a `wait`. It fails if a lock or a semaphore keeps less than
 * 70 % of its capacity, so it needs a free core.
 *
 *   npm run bench -- overload
 */
import { fork } from "node:child_process"
import { once } from "node:events"
import { bundle } from "../test/support/bundle.js"
import { startRedis } from "../test/support/redisServer.js"
import { buildProxy, startProxy } from "./support/network.js"

await bundle(new URL("overloadWorker.ts", import.meta.url), new URL(".build/", import.meta.url))
buildProxy()
const server = await startRedis()
const proxy = await startProxy(server.port, 2_000)
const worker = fork(new URL(".build/overloadWorker.js", import.meta.url), [proxy.url], { execArgv: [] })
const [code] = await once(worker, "exit")
proxy.stop()
await server.stop()
process.exitCode = code ?? 1
