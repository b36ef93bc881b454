/** Starts the shared server for `npm test`, which also runs where there is none. */
import type { TestProject } from "vitest/node"
import startShared from "../globalSetup.js"
import { ensureRedisServer, isRedisRequired } from "../redisServer.js"

export default async function setup(project: TestProject): Promise<(() => Promise<void>) | undefined> {
  try {
    ensureRedisServer()
  } catch (error) {
    if (isRedisRequired() || !(error instanceof Error)) throw error
    project.provide("whyNoRedis", error.message)
    return undefined
  }
  return startShared(project)
}
