/** Stops a command that needs the previous release before it begins, instead of in each of its test files. */
import { hasHistory, missingHistory } from "./previous.js"

if (!hasHistory()) {
  console.error(missingHistory)
  process.exitCode = 1
}
