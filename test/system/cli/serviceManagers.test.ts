/** What docs/cli.md says of the signals with which a service manager stops `dlock run`. */
import { randomUUID } from "node:crypto"
import { expect, it } from "vitest"
import { redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { makeJournal, startCli } from "./support.js"

/** Like many workers, it cleans up after the first signal, and has no handler for a second one. */
const worker = `
  const [, file, signal] = process.argv
  const say = (line) => require("node:fs").appendFileSync(file, line + "\\n")
  process.once(signal, () => say("cleaning up"))
  process.on("SIGUSR2", () => process.exit(0))
  setInterval(() => {}, 1000)
  say(process.pid)
`

const start = async (signal: NodeJS.Signals) => {
  const { file, lines } = makeJournal()
  const command = [process.execPath, "-e", worker, file, signal]
  const cli = startCli(redisUrl(), ["run", randomUUID(), "--", ...command])
  const pid = Number(await waitFor(() => lines()[0]))
  return { cli, pid, untilCleaningUp: () => waitFor(() => lines().includes("cleaning up")) }
}

const signals = [["SIGTERM", 143], ["SIGINT", 130]] as const

it.for(signals)("If only `dlock run` gets %s, the command can finish its clean-up", async ([signal]) => {
  const { cli, pid, untilCleaningUp } = await start(signal)
  cli.kill(signal)
  await untilCleaningUp()
  process.kill(pid, "SIGUSR2")
  expect((await cli.ended).code).toBe(0)
})

it.for(signals)("If the command gets %s too, it gets it twice, and the exit code is %i", async ([signal, code]) => {
  const { cli, pid, untilCleaningUp } = await start(signal)
  process.kill(pid, signal)
  await untilCleaningUp()
  cli.kill(signal)
  expect((await cli.ended).code).toBe(code)
})
