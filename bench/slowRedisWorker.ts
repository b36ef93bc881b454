/** Plays one row of slowRedis.ts. Its arguments are the URL, the library and the number of instances. */
import { Redis } from "ioredis"
import { setTimeout as sleep } from "node:timers/promises"
import { startArrivals } from "./support/arrivals.js"
import { ours, peer } from "./support/lockers.js"
import { indices } from "./support/loops.js"

const [url, library, instances] = process.argv.slice(2) as [string, string, string]
const isOurs = library === "effect-dlock"
const lockers = indices(Number(instances)).map(() => isOurs ? ours(url) : peer(new Redis(url)))

/** A call that waits longer for its lock counts as failed, because only one of the libraries has a timeout. */
const waitMillisMax = 5_000
const [peakSeconds, afterSeconds] = [30, 30]

let [calls, served, lost] = [0, 0, 0]
/** The start of the last call that has failed. */
let failedAt = 0
const waiting = new Map<number, number>()

const call = async (): Promise<void> => {
  const [number, startedAt] = [calls++, performance.now()]
  let isInTime = false
  waiting.set(number, startedAt)
  await lockers[number % lockers.length]!.withLock(`order:${number}`, () => {
    isInTime = performance.now() < startedAt + waitMillisMax
    return sleep(25)
  }).catch(() => isInTime = false)
  waiting.delete(number)
  if (isInTime) served++
  else failedAt = Math.max(failedAt, startedAt)
}

const servedPerSecond = async (seconds: number): Promise<number> => {
  const before = served
  await sleep(1_000 * seconds)
  return Math.round((served - before) / seconds)
}

/** 500 callers in a loop keep Redis busy, and none times out. */
const measureCapacity = async (): Promise<number> => {
  let isOver = false
  const loops = indices(500).map(async (caller) => {
    await sleep(4 * caller)
    while (!isOver) await call()
  })
  await sleep(4_000)
  const capacity = await servedPerSecond(10)
  isOver = true
  await Promise.all(loops)
  return capacity
}

const offer = (perSecond: number, seconds: number): Promise<number> =>
  servedPerSecond(seconds).finally(startArrivals(perSecond, call))

for (const index of indices(5)) await lockers[0]!.hold(`held:${index}`, () => lost++)
await Promise.all(lockers.map(call))
process.send!("connected")
const capacity = await measureCapacity()
await offer(capacity / 4, 5)
const inPeak = await offer(3 * capacity, peakSeconds)
const peakEndedAt = performance.now()
await offer(capacity / 4, afterSeconds)
const [oldestAt = Infinity] = waiting.values()
const isStuck = oldestAt < performance.now() - waitMillisMax
const seconds = Math.max(0, Math.ceil((failedAt - peakEndedAt) / 1_000))
const row = [library, instances, capacity, inPeak, `${lost} of 5`, isStuck ? `over ${afterSeconds}` : seconds]
console.log(`| ${row.join(" | ")} |`)
process.exit(isOurs && (lost > 0 || inPeak < 0.7 * capacity || isStuck || seconds > 15) ? 1 : 0)
