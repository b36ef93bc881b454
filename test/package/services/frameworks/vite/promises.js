import { DlockPromise } from "effect-dlock"

export const version = 0

const locks = globalThis.locks ??= DlockPromise.make({ url: process.env.REDIS_URL })
await globalThis.job?.stop()
globalThis.job = locks.cron("report", "* * * * * *", () => process.send(version), { maxRun: Infinity, recover: false })
