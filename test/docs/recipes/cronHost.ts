/** A process with a cron job that needs its database, for the shutdowns of examples/cronShutdown.ts. */
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { setTimeout } from "node:timers/promises"
import { onTestFinished } from "vitest"
import { dueTick } from "../../support/dueTick.js"
import type { RedisServer } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"

/** Resolves once the job is running. It queries until it is stopped, or the database has closed. */
export const startCronHost = async (server: RedisServer) => {
  const key = randomUUID()
  const expression = await Effect.runPromise(dueTick(server, key))
  const lines: Array<string> = []
  const log = (line: string) => void (line.includes("A cron job") && lines.push(line))
  const open = () => {
    const locks = DlockPromise.make({ url: server.url, logger: { info: log, warn: log, error: log } })
    onTestFinished(() => locks.close())
    return locks
  }

  let [isOpen, isInUse] = [true, false]
  const database = {
    /** Like a pool, it rejects new queries and waits for its clients. */
    close: async () => {
      isOpen = false
      await waitFor(() => !isInUse, 60_000)
    }
  }
  const queryForever = async ({ signal }: DlockPromise.CronContext) => {
    isInUse = true
    while (isOpen) await setTimeout(10, undefined, { signal })
    throw new Error("the pool has ended")
  }
  const locks = open()
  const job = locks.cron(key, expression, (run) => queryForever(run).finally(() => isInUse = false), { recover: true })
  await waitFor(() => isInUse, 60_000)

  const attemptOfSuccessor = () =>
    new Promise<number>((resolve) => open().cron(key, expression, ({ attempt }) => resolve(attempt), { recover: true }))
  return { attemptOfSuccessor, database, jobs: [job], lines, locks }
}
