/** Runs the manual's listings as they are printed, each in a process of its own. Only their addresses are replaced. */
import { once } from "node:events"
import * as fs from "node:fs"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import type { TestContext } from "vitest"
import { afterAll } from "vitest"
import { bundle, withEffect } from "../support/bundle.js"
import type { RedisServer } from "../support/redisServer.js"
import { startRedis } from "../support/redisServer.js"
import type { Worker } from "../support/workers.js"
import { spawnWorker } from "../support/workers.js"

const root = new URL("../../", import.meta.url)

export const textOf = (page: string): string => fs.readFileSync(new URL(page, root), "utf8")

/** Without those for Effect 3. */
export const listingsOf = (page: string): ReadonlyArray<string> =>
  [...textOf(page).matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code = ""]) => code)

export interface Program {
  readonly code: string
  /** Runs after the listing, whose exports it knows as `listing`. */
  readonly caller?: string | undefined
}

/** The addresses are known only when a test runs, so each becomes a template with a variable of the environment. */
const withAddresses = (code: string): string =>
  code.replaceAll(`"redis://localhost:6379"`, "process.env.REDIS_URL")
    .replaceAll(/["`]https:\/\/(\w+\.example.*?)["`]/g, "`${process.env.UPSTREAM}/$1`")

const imports = `import { Effect, Fiber } from "effect"
import { Dlock, DlockPromise } from "effect-dlock"
import { once } from "node:events"
const url = process.env.REDIS_URL`

export interface Servers {
  readonly redis: Pick<RedisServer, "url">
  readonly upstream?: { readonly url: string }
}

/** Call it at the top of a test file. One build serves all programs, because they share Effect and the library. */
export const build = async <Name extends string>(programs: Readonly<Record<Name, Program>>) => {
  const folder = new URL(`test/docs/recipes/.blocks-${crypto.randomUUID()}/`, root)
  fs.mkdirSync(folder, { recursive: true })
  afterAll(() => fs.rmSync(folder, { recursive: true }))
  const names = Object.keys(programs)
  const sources = Object.values<Program>(programs).map(({ caller = "", code }, i) => {
    fs.writeFileSync(new URL(`listing${i}.ts`, folder), withAddresses(code))
    const main = new URL(`${i}.ts`, folder)
    fs.writeFileSync(
      main,
      `import * as listing from "./listing${i}.js"\nimport "./listing${i}.js"\n${imports}\n${caller}`
    )
    return main
  })
  await bundle(sources, new URL("built/", folder), "4", withEffect("4"))
  return (name: Name, { redis, upstream }: Servers, { onTestFinished }: TestContext): Worker => {
    const env = { REDIS_URL: redis.url, UPSTREAM: upstream?.url ?? "", NO_COLOR: "1" }
    const worker = spawnWorker(new URL(`built/${names.indexOf(name)}.js`, folder), { env })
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
