/** Stops a command that needs earlier releases before it begins, instead of in each of its test files. */
import { hasHistory, missingHistory } from "./releases.js"

if (!hasHistory()) {
  console.error(missingHistory)
  process.exitCode = 1
}
