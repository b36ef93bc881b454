/** Starts a watchdog or the command line. A watchdog loads nothing of the command line. */
import { watch, watchdogArgument } from "./run/watchdog.js"
import { replaceStreams } from "./shared/streams.js"

// SIGUSR1 is meant for the command. Without a listener, Node would open its debugger.
process.on("SIGUSR1", () => {})

if (process.argv[2] === watchdogArgument) watch()
else {
  replaceStreams()
  void import("./commandLine.js").then(({ start }) => start())
}
