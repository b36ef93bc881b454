/** `npm test` looks for Redis first, so that nobody waits for the types and the linter to learn that it is missing. */
import { ensureRedisServer } from "./redisServer.js"

try {
  ensureRedisServer()
} catch (error) {
  console.error(error instanceof Error ? error.message : error)
  process.exitCode = 1
}
