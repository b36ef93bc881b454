import type { DlockPromise } from "effect-dlock"
import type { Server } from "node:http"

type Jobs = ReadonlyArray<DlockPromise.CronHandle> // what `locks.cron` has returned
type Closable = { close(): Promise<void> }

export const shutDownNest = async (jobs: Jobs, app: Closable, locks: Closable) => {
  await Promise.all(jobs.map((job) => job.stop()))
  await app.close() // also closes the database, in a lifecycle hook
  await locks.close()
}

export const shutDownExpress = async (jobs: Jobs, server: Server, locks: Closable, database: Closable) => {
  await Promise.all(jobs.map((job) => job.stop()))
  await new Promise((resolve) => server.close(resolve))
  await locks.close()
  await database.close()
}
