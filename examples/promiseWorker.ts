import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"

const redis = new Redis(process.env["REDIS_URL"] ?? "redis://localhost:6379", {
  socketTimeout: 15_000, // longer than any blocking command
  retryStrategy: (attempt) => Math.min(attempt * 100, 1_000)
})
const locks = DlockPromise.make({ client: redis })

const updateTotal = (customer: string) =>
  locks.withLock(`customer:${customer}`, async (lock) => {
    const amounts = await redis.lrange(`orders:${customer}`, 0, -1)
    const total = amounts.reduce((sum, amount) => sum + Number(amount), 0)
    // If this process froze after its read, and a later holder has written meanwhile, the old total is rejected.
    await DlockPromise.fencedWrite(redis, lock, `total:${customer}`, "SET", total)
  }, { wait: "30 seconds" })

// On a signal, the loop below finishes its current customer, and then stops.
const stopping = new AbortController()
process.on("SIGINT", () => stopping.abort()).on("SIGTERM", () => stopping.abort())

try {
  while (!stopping.signal.aborted) {
    const customer = await redis.lpop("changed-customers")
    if (customer === null) break
    try {
      await updateTotal(customer)
    } catch (error) {
      console.error(`The total of ${customer} failed`, error)
      await redis.rpush("failed-customers", customer)
    }
  }
} finally {
  await locks.close() // first, because it needs the client to release locks
  redis.disconnect()
}
process.exit() // PM2 would keep the process alive
