/** Plays the rows of overload.ts with three instances, on the Redis at the URL in its argument. */
import { Redis } from "ioredis"
import { setTimeout as sleep } from "node:timers/promises"
import { DlockPromise } from "../src/index.js"
import type { RedisSemaphore } from "./contenders/redisSemaphore.js"
import { startArrivals } from "./support/arrivals.js"
import { indices } from "./support/loops.js"
import { loadPeer } from "./support/peers.js"

type Call = (key: string, job: () => Promise<void>, waitMillis: number) => Promise<unknown>

const [jobMillis, waitMillis, rates] = [5, 500, [300, 600, 1_200]] as const

const url = process.argv[2]!
const instances = indices(3).map(() => DlockPromise.make({ url }))
const clients = indices(3).map(() => new Redis(url))

let jobs = 0
const job = () => sleep(jobMillis).then(() => void jobs++)

/** Counts once the queue is full. */
const jobsPerSecond = async (): Promise<number> => {
  await sleep(waitMillis + 1_000)
  const [before, startedAt] = [jobs, performance.now()]
  await sleep(3_000)
  return Math.round(1_000 * (jobs - before) / (performance.now() - startedAt))
}

/** Each instance has three callers in a loop, and none times out. */
const capacityOf = async (key: string, calls: ReadonlyArray<Call>): Promise<number> => {
  let isOver = false
  const loops = [...calls, ...calls, ...calls].map(async (call) => {
    while (!isOver) await call(key, job, 20_000)
  })
  const capacity = await jobsPerSecond()
  isOver = true
  await Promise.all(loops)
  return capacity
}

const servedAt = async (rate: number, key: string, calls: ReadonlyArray<Call>): Promise<number> => {
  const made: Array<Promise<unknown>> = []
  const stop = startArrivals(rate, () => {
    made.push(calls[made.length % calls.length]!(key, job, waitMillis).catch(() => {}))
  })
  const served = await jobsPerSecond()
  stop()
  await Promise.all(made)
  return served
}

/** Prints a row, and returns the share of the capacity that is left at the highest rate. */
const play = async (title: string, calls: ReadonlyArray<Call>): Promise<number> => {
  const row = [await capacityOf(title, calls)]
  for (const rate of rates) row.push(await servedAt(rate, title, calls))
  console.log(`| ${title} | ${row.join(" | ")} |`)
  return row.at(-1)! / row[0]!
}

const { Mutex, Semaphore } = await loadPeer<RedisSemaphore>("redis-semaphore")

const polling = (permits: number) => (client: Redis): Call => async (key, job, acquireTimeout) => {
  const options = { acquireTimeout, retryInterval: 100 }
  const lock = permits === 1 ? new Mutex(client, key, options) : new Semaphore(client, key, permits, options)
  await lock.acquire()
  await job()
  await lock.release()
}

type Ours = (locks: DlockPromise.Instance) => Call
const lock: Ours = (locks) => (key, job, wait) => locks.withLock(key, job, { wait })
const permit: Ours = (locks) => (key, job, wait) => locks.semaphore(key, { permits: 3 }).withPermits(1, job, { wait })
const bySignal: Ours = (locks) => (key, job, wait) => locks.withLock(key, job, { signal: AbortSignal.timeout(wait) })

console.log(`| jobs a second | capacity | ${rates.join(" | ")} |\n| --- | --- | --- | --- | --- |`)
const shares = [await play("a lock", instances.map(lock)), await play("three permits", instances.map(permit))]
await play("a lock with a `signal` instead of `wait`", instances.map(bySignal))
await play("a lock of redis-semaphore", clients.map(polling(1)))
await play("three permits of redis-semaphore", clients.map(polling(3)))

await Promise.all([...instances.map((locks) => locks.close()), ...clients.map((client) => client.quit())])
if (Math.min(...shares) < 0.7) {
  console.error("A lock or a semaphore kept less than 70 % of its capacity")
  process.exitCode = 1
}
