/** Where the manual advises `abortJob: false`. Each case also runs without it, to show that the advice is needed. */
import { Dlock, DlockPromise } from "effect-dlock"
import { expect, it } from "vitest"
import { manualJob, rejectionOf, untilAborted } from "../../api/promise/support.js"

const cases = [{ options: {}, isAborted: true }, { options: { abortJob: false }, isAborted: false }]

/** Like Bottleneck and fastq, it starts a waiting task in the async context of the task before it. */
const makeQueue = () => {
  const tasks: Array<() => Promise<void>> = []
  const runAll = async () => {
    while (tasks.length > 0) {
      await tasks[0]!()
      tasks.shift()
    }
  }
  return <A>(task: () => Promise<A>) =>
    new Promise<A>((resolve, reject) => {
      tasks.push(() => task().then(resolve, reject))
      if (tasks.length === 1) void runAll()
    })
}

it.for(cases)("One user's `cancel` aborts the next task of a queue with $options: $isAborted", async (row) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const enqueue = makeQueue()
  const annsTask = manualJob()
  const bobsJob = manualJob()
  const ann = rejectionOf(locks.fanout("ann", async (context) => {
    await enqueue(() => annsTask.run(context))
    await untilAborted(context.signal)
  }))
  await annsTask.started
  const bob = Promise.allSettled([enqueue(() => locks.withLock("bob", bobsJob.run, row.options))])
  annsTask.resolve()
  const signal = await bobsJob.started
  await locks.cancel("ann")
  await ann
  bobsJob.resolve()
  expect(await bob).toMatchObject([{ status: row.isAborted ? "rejected" : "fulfilled" }])
  expect(signal.aborted).toBe(row.isAborted)
})

it.for(cases)(
  "`drainTimeout` loses a token that is exchanged under a permit with $options: $isAborted",
  async (row) => {
    const locks = DlockPromise.make(Dlock.layerMemory, { drainTimeout: 10 })
    const exchange = manualJob<string>()
    const saved: Array<string> = []
    const refresh = async () => {
      saved.push(await locks.semaphore("provider", { permits: 1 }).withPermits(1, exchange.run, row.options))
    }
    const refreshed = Promise.allSettled([locks.fanout("oauth", refresh, { linger: "30 seconds", ...row.options })])
    // An ordinary job, whose signal shows that `drainTimeout` has passed.
    const witness = manualJob()
    const overdue = rejectionOf(locks.withLock("witness", witness.run))
    await exchange.started
    const signal = await witness.started
    const closed = locks.close()
    await untilAborted(signal)
    witness.resolve()
    await overdue
    exchange.resolve("new token")
    await closed
    expect(await refreshed).toMatchObject([{ status: row.isAborted ? "rejected" : "fulfilled" }])
    expect(saved).toEqual(row.isAborted ? [] : ["new token"])
  }
)
