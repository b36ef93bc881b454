/**
 * Runs the manual's listings as a user does: each in a process of its own, with plain `node` and the built package.
 * Only their addresses are replaced.
 */
import { once } from "node:events"
import * as fs from "node:fs"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import type { TestContext } from "vitest"
import { afterAll } from "vitest"
import type { RedisServer } from "../support/redisServer.js"
import { startRedis } from "../support/redisServer.js"
import type { Worker } from "../support/workers.js"
import { spawnWorker } from "../support/workers.js"

export interface Program {
  readonly code: string
  /** JavaScript that runs after the listing, whose exports it knows as `listing`. */
  readonly caller?: string | undefined
}

/** The addresses are known only when a test runs, so each becomes a template with a variable of the environment. */
const withAddresses = (code: string): string =>
  code.replaceAll(`"redis://localhost:6379"`, "process.env.REDIS_URL")
    .replaceAll(/["`]https:\/\/(\w+\.example.*?)["`]/g, "`${process.env.UPSTREAM}/$1`")

const imports = `import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { Dlock, DlockPromise } from "effect-dlock"
import { once } from "node:events"
const url = process.env.REDIS_URL`

export interface Servers {
  readonly redis: Pick<RedisServer, "url">
  readonly upstream?: { readonly url: string }
}

/** Call it at the top of a test file. */
export const prepare = <Name extends string>(programs: Readonly<Record<Name, Program>>) => {
  // Within the repository, Node resolves `effect-dlock` to dist/effect4, through the `exports` of package.json.
  const folder = new URL(`recipes/.blocks-${crypto.randomUUID()}/`, import.meta.url)
  fs.mkdirSync(folder, { recursive: true })
  afterAll(() => fs.rmSync(folder, { recursive: true }))
  const names = Object.keys(programs)
  for (const [i, { caller, code }] of Object.values<Program>(programs).entries()) {
    fs.writeFileSync(new URL(`${i}.mts`, folder), withAddresses(code))
    // This file is JavaScript, because `spawnWorker` would start a TypeScript file with tsx.
    const main = `import * as listing from "./${i}.mts"\n${caller === undefined ? "" : `${imports}\n${caller}`}`
    fs.writeFileSync(new URL(`${i}.mjs`, folder), main)
  }
  return (name: Name, { redis, upstream }: Servers, { onTestFinished }: TestContext): Worker => {
    const env = { REDIS_URL: redis.url, UPSTREAM: upstream?.url ?? "", NO_COLOR: "1" }
    const worker = spawnWorker(new URL(`${names.indexOf(name)}.mjs`, folder), { env })
    onTestFinished(async () => void await worker.kill())
    return worker
  }
}

export const redisFor = async ({ onTestFinished }: TestContext): Promise<RedisServer> => {
  const redis = await startRedis()
  onTestFinished(() => redis.stop())
  return redis
}

/** Plays every host of the listings. The path of a request begins with the host that it was meant for. */
export const upstreamFor = async (
  { onTestFinished }: TestContext,
  beforeResponse: (request: http.IncomingMessage) => unknown = () => {}
) => {
  const requests: Array<string> = []
  const server = http.createServer(async (request, response) => {
    requests.push(`${request.method} ${request.url}`)
    await beforeResponse(request)
    response.setHeader("content-type", "application/json").end(`{"answer":42}`)
  })
  onTestFinished(() => void server.close().closeAllConnections())
  await once(server.listen(0, "127.0.0.1"), "listening")
  return { requests, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}
