/**
 * Vitest global setup: starts one plain server that ordinary tests share. `redisUrl` of needs.ts gives its url. Tests
 * that break a server start their own.
 */
import type {} from "vitest"
import type { TestProject } from "vitest/node"
import { startRedis } from "./redisServer.js"

declare module "vitest" {
  interface ProvidedContext {
    readonly redisUrl: string
    /** Set if `npm test` runs without a server. */
    readonly whyNoRedis: string | undefined
  }
}

/** Starts the shared server and returns a function that stops it. */
export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  const server = await startRedis()
  project.provide("redisUrl", server.url)
  return () => server.stop()
}
