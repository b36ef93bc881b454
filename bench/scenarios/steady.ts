/** Processes share large results at a steady rate. Measures their wait, and what Redis stores and replicates. */
import type { Redis } from "ioredis"
import { setTimeout as sleep } from "node:timers/promises"
import { startRedis } from "../../test/support/redisServer.js"
import type { Sample, Scenario } from "../scenario.js"
import { titled } from "../scenario.js"
import type { Group } from "../support/group.js"
import { makeGroup } from "../support/group.js"
import { indices } from "../support/loops.js"
import { bytesOf } from "../support/memory.js"
import { median, quantile } from "../support/stats.js"
import type { SteadyWork } from "../support/work.js"

/** It lasts longer than the retention of 15 s, so that Redis reaches the size that it would keep. */
const work: SteadyWork = {
  kind: "steady",
  ids: indices(80).map((turn) => `report:${turn % 10}`),
  intervalMillis: 200,
  jobMillis: 100,
  payloadBytes: 50_000
}

const warmUp = async (group: Group, processes: number) => {
  const ids = indices(4).map((n) => `warm:${n}`)
  for (let i = 0; i < 15; i++) await group.run(processes, "local", { ...work, ids, intervalMillis: 10, jobMillis: 20 })
}

const replicatedBytes = async (admin: Redis): Promise<number> =>
  Number(/^master_repl_offset:(\d+)/m.exec(await admin.info("replication"))?.[1])

/** The time between samples is no multiple of the interval, so that they see each phase of a run. */
const peakBytes = async (admin: Redis, running: Promise<unknown>): Promise<number> => {
  const ended = Promise.allSettled([running])
  let peak = 0
  do peak = Math.max(peak, await bytesOf(admin, "report:"))
  while (await Promise.race([ended, sleep(230, "running")]) === "running")
  return peak
}

const measure = async (group: Group, processes: number): Promise<Sample> => {
  await warmUp(group, processes)
  const admin = await group.admin()
  if (await admin.wait(1, 10_000) === 0) throw new Error("the replica did not connect")
  const before = await replicatedBytes(admin)
  const running = group.run(processes, "local", work)
  const [outcome, peak] = await Promise.all([running, peakBytes(admin, running)])
  const added = outcome.processes.flatMap(({ callMillis }) => callMillis.map((millis) => millis - work.jobMillis))
  const asked = processes * work.ids.length
  return {
    figures: {
      added: median(added),
      addedP99: quantile(added, 0.99),
      runs: outcome.executions,
      stored: peak / 1000,
      replicated: (await replicatedBytes(admin) - before) / outcome.executions / 1000
    },
    wrong: outcome.landed === asked ? [] : [`${asked - outcome.landed} callers got something else`]
  }
}

/** It has a group of its own, because a replica and dozens of idle processes would slow down later scenarios. */
const play = async ({ id }: Group, processes: number): Promise<Sample> => {
  const group = await makeGroup(id)
  const admin = await group.admin()
  await admin.config("SET", "repl-diskless-sync-delay", "0")
  const replica = await startRedis({ args: ["--replicaof", "127.0.0.1", String(admin.options.port)] })
  try {
    return await measure(group, processes)
  } finally {
    await replica.stop()
    await group.stop()
  }
}

export const steady = (processes: number): Scenario => ({
  title: titled(`Steady fanout: ${processes} processes share five results of 50 KB a second`, "local"),
  contenders: ["ours", "dlock12"],
  // Redis would empty itself during the turn of another contender.
  rounds: 1,
  play: (group) => play(group, processes),
  columns: [
    { figure: "added", title: "time added to the job, median (ms)" },
    { figure: "addedP99", title: "99th percentile (ms)" },
    { figure: "runs", title: "runs" },
    { figure: "stored", title: "peak size of the keys in Redis (KB)" },
    { figure: "replicated", title: "replicated per run (KB)" }
  ],
  notes: `Each process makes ${work.ids.length} calls on ten ids, and Redis has one replica. `
    + `The job takes ${work.jobMillis} ms, and runs again for a process that asks after its end.`
})
