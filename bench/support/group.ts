/** The processes of one contender, with their own Redis server, so that its remains do not affect other contenders. */
import { Redis } from "ioredis"
import type { RedisServer } from "../../test/support/redisServer.js"
import { startRedis } from "../../test/support/redisServer.js"
import type { Worker } from "../../test/support/workers.js"
import { monotonicMicros, spawnWorker } from "../../test/support/workers.js"
import type { ContenderId } from "../contenders/index.js"
import { contenders } from "../contenders/index.js"
import type { Route } from "../scenario.js"
import { workerFiles } from "./bundle.js"
import { sendRequests } from "./http.js"
import type { Proxy } from "./network.js"
import { startProxy } from "./network.js"
import { sum } from "./stats.js"
import type { Done, Held, Order, Work } from "./work.js"

/** The combined results of all processes of one contender. */
export interface Outcome {
  readonly processes: ReadonlyArray<Done>
  /** From the start of the first to the end of the last. */
  readonly seconds: number
  readonly executions: number
  readonly landed: number
  /** The number of commands from clients. Commands that scripts called do not count. */
  readonly commands: number
  /** The number of these commands, by name. */
  readonly sent: ReadonlyMap<string, number>
  /** Processor time of the first server. */
  readonly redisMicros: number
  /** Processor time of the clients. */
  readonly cpuMicros: number
}

export interface Group {
  readonly id: ContenderId
  readonly name: string
  /** Rejects if the work fails or takes too long. The next call then starts new processes. */
  readonly run: (processes: number, route: Route, work: Work) => Promise<Outcome>
  /** Holds the locks for that long. It ends its processes, because later measurements there would be wrong. */
  readonly hold: (work: Work, millis: number) => Promise<Kept>
  /** A client of the first server. */
  readonly admin: () => Promise<Redis>
  readonly stop: () => Promise<void>
}

export interface Kept extends Held {
  readonly commandsPerSecond: number
  /** The number of keys on the server. Each lock has at least one. */
  readonly keys: number
}

const cpuMicrosOf = async (admin: Redis): Promise<number> =>
  1e6 * sum([...(await admin.info("cpu")).matchAll(/^used_cpu_(?:sys|user):(\S+)/gm)].map(([, time]) => Number(time)))

const sentBy = (processes: ReadonlyArray<Pick<Done, "sent">>): ReadonlyMap<string, number> => {
  const total = new Map<string, number>()
  for (const { sent } of processes) {
    for (const [name, count] of Object.entries(sent)) total.set(name, (total.get(name) ?? 0) + count)
  }
  return total
}

interface Members {
  readonly servers: ReadonlyArray<RedisServer>
  readonly proxies: ReadonlyArray<Proxy>
  readonly admin: Redis
  readonly workers: Array<Worker>
}

const answer = async <A>(worker: Worker, type: string, timeoutMillis: number): Promise<A> => {
  const message = await worker.next((message) => message.type === type || message.type === "failed", timeoutMillis)
  if (message.type === "failed") throw new Error(message.message)
  return message
}

const spawn = async (id: ContenderId): Promise<Worker> => {
  const { edition = 4 } = await contenders[id]()
  const worker = spawnWorker(workerFiles[edition], {
    // A contender is idle while the others play. V8 would then drop its compiled code, and undo its warming up.
    flags: ["--no-memory-reducer"],
    args: [id]
  })
  await answer(worker, "open", 60_000)
  return worker
}

const order = (worker: Worker, message: Order) => worker.send(message)

const open = async (count: number): Promise<Members> => {
  const servers = await Promise.all(Array.from({ length: count }, () => startRedis()))
  const proxies = await Promise.all(servers.map(({ port }) => startProxy(port)))
  return { servers, proxies, admin: new Redis(servers[0]!.url), workers: [] }
}

const close = async ({ admin, proxies, servers, workers }: Members) => {
  await Promise.all(workers.map((worker) => worker.kill()))
  admin.disconnect()
  for (const proxy of proxies) proxy.stop()
  await Promise.all(servers.map((server) => server.stop()))
}

/** How long a round may take, beyond the schedule of its work. */
const timeoutMillis = 15_000

const scheduledMillisOf = (work: Work): number => {
  if (work.kind === "stream") return work.parts * work.intervalMillis
  return work.kind === "steady" ? work.ids.length * work.intervalMillis : 0
}

const untilDone = async (worker: Worker, work: Work): Promise<Done> => {
  const scheduledMillis = scheduledMillisOf(work)
  const requests = work.kind === "serve"
    ? sendRequests((await answer<{ readonly port: number }>(worker, "listening", timeoutMillis)).port, work)
    : undefined
  const [{ done }] = await Promise.all([
    answer<{ readonly done: Done }>(worker, "done", scheduledMillis + timeoutMillis),
    requests
  ])
  return done
}

const play = async ({ admin, proxies, servers, workers }: Members, route: Route, work: Work): Promise<Outcome> => {
  const url = (route === "network" ? proxies : servers).map(({ url }) => url).join(" ")
  for (const worker of workers) order(worker, { type: "prepare", work, url })
  await Promise.all(workers.map((worker) => answer(worker, "ready", 60_000)))
  const before = await cpuMicrosOf(admin)
  const startAt = monotonicMicros() + (workers.length === 1 ? 0 : 20_000)
  for (const [index, worker] of workers.entries()) order(worker, { type: "go", startAt, index })
  const processes = await Promise.all(workers.map((worker) => untilDone(worker, work)))
  const after = await cpuMicrosOf(admin)
  const sent = sentBy(processes)
  const endedAt = Math.max(...processes.map((done) => done.endedAt))
  return {
    processes,
    seconds: (endedAt - Math.min(...processes.map((done) => done.startedAt))) / 1e6,
    executions: sum(processes.map((done) => done.executions)),
    landed: sum(processes.map((done) => done.landed)),
    commands: sum([...sent.values()]),
    sent,
    cpuMicros: sum(processes.map((done) => done.cpuMicros)),
    redisMicros: after - before
  }
}

export const makeGroup = async (id: ContenderId): Promise<Group> => {
  const { name, servers = 1 } = await contenders[id]()
  let members: Members | undefined
  const stop = async () => {
    const stopped = members
    members = undefined
    if (stopped !== undefined) await close(stopped)
  }
  /** Returns the first `count` processes, and starts those that are missing. */
  const some = async (count: number): Promise<Members> => {
    const all = members ??= await open(servers)
    while (all.workers.length < count) {
      const missing = Array.from({ length: count - all.workers.length }, () => spawn(id))
      all.workers.push(...await Promise.all(missing))
    }
    return { ...all, workers: all.workers.slice(0, count) }
  }
  const orStop = async <A>(body: () => Promise<A>): Promise<A> => {
    try {
      return await body()
    } catch (error) {
      await stop()
      throw error
    }
  }
  return {
    id,
    name,
    stop,
    admin: async () => (await some(0)).admin,
    run: (processes, route, work) => orStop(async () => play(await some(processes), route, work)),
    hold: (work, millis) =>
      orStop(async () => {
        await stop()
        const alone = await some(1)
        await play(alone, "local", work)
        const earlier = await reportOf(alone.workers[0]!)
        await new Promise((resolve) => setTimeout(resolve, millis))
        const { at, held, sent } = await reportOf(alone.workers[0]!)
        const keys = await alone.admin.dbsize()
        await stop()
        const commands = sum(Object.values(sent)) - sum(Object.values(earlier.sent))
        return { ...held, keys, commandsPerSecond: commands / (at - earlier.at) * 1e6 }
      })
  }
}

interface Report {
  readonly held: Held
  readonly sent: Readonly<Record<string, number>>
  readonly at: number
}

const reportOf = (worker: Worker): Promise<Report> => {
  order(worker, { type: "report" })
  return answer(worker, "report", 20_000)
}
