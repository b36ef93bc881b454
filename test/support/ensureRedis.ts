/** If `npm test` must have a server and finds none, it says so in one line, which vitest would bury in a stack trace. */
import { ensureRedisServer, isRedisRequired } from "./redisServer.js"

try {
  if (isRedisRequired()) ensureRedisServer()
} catch (error) {
  console.error(error instanceof Error ? error.message : error)
  process.exitCode = 1
}
