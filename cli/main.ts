/** Starts a watchdog or the command line. A watchdog loads nothing of the command line. */
import { watch, watchdogArgument } from "./run/watchdog.js"
import { replaceStreams } from "./shared/streams.js"

if (process.argv[2] === watchdogArgument) watch()
else {
  replaceStreams()
  void import("./commandLine.js").then(({ start }) => start())
}
