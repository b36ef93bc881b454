/**
 * A process that plays one contender. Its argument is the id of that. It sends "open", and then carries out
 * each `Order`. It answers "prepare" with "ready", "go" with "done", and "report" with "report". An HTTP server also
 * sends "listening" after "go".
 */
import { monitorEventLoopDelay } from "node:perf_hooks"
import { setTimeout as sleep } from "node:timers/promises"
import { collectGarbage } from "../test/support/garbage.js"
import { monotonicMicros } from "../test/support/workers.js"
import type { Products, Session, Turn } from "./contender.js"
import type { ContenderId } from "./contenders/index.js"
import { contenders } from "./contenders/index.js"
import { sentSoFar } from "./support/counting.js"
import { serveHttp } from "./support/http.js"
import { indices } from "./support/loops.js"
import { orderKey } from "./support/memory.js"
import { sum } from "./support/stats.js"
import type {
  ContendWork,
  CycleWork,
  Done,
  FanoutWork,
  FleetWork,
  HoldWork,
  Order,
  ReadWork,
  RewriteWork,
  Run,
  ServeWork,
  SteadyWork,
  StreamWork,
  Work
} from "./support/work.js"

const contender = await contenders[process.argv[2] as ContenderId]()

/** One for each route. They share the process, so its code is compiled only once. */
const sessions = new Map<string, Session>()
let session: Session = {}

const can = <A>(ability: A | undefined): A => {
  if (ability === undefined) throw new Error(`${contender.name} cannot do this`)
  return ability
}

/** Returns a function that says whether that much time is left. */
const forMillis = (millis: number): () => boolean => {
  const until = performance.now() + millis
  return () => performance.now() < until
}

const sleepUntil = (micros: number) => sleep(Math.max(0, (micros - monotonicMicros()) / 1000))

type Report = Partial<Pick<Done, "executions" | "landed" | "turns" | "runs" | "callMillis">>

let orders = 0

const cycle = async (work: CycleWork): Promise<Report> => {
  let executions = 0
  await can(session[work.kind])({
    keys: work.keys,
    nextKey: work.hasNewKeys ? () => orderKey(orders++) : (own) => own,
    again: forMillis(work.millis),
    body: () => executions++
  })
  return { executions }
}

const contend = async ({ millis, ...work }: ContendWork): Promise<Report> => {
  const turns: Array<Turn> = []
  await can(session[work.kind])({
    ...work,
    again: forMillis(millis),
    record: (turn) => turns.push(turn)
  })
  return { turns, executions: turns.length }
}

const fanout = async ({ callers, ids, jobMillis, payloadBytes }: FanoutWork) => {
  const runs: Array<Run> = []
  let landed = 0
  await can(session.fanout)({
    ids,
    callers,
    job: async (id) => {
      const startedAt = monotonicMicros()
      await sleep(jobMillis)
      runs.push({ id, startedAt, endedAt: monotonicMicros() })
      // Each id has its own result, because a batch would send equal ones only once.
      return id.padEnd(payloadBytes, "x")
    },
    landed: (result) => {
      if (result.length === payloadBytes) landed++
    }
  })
  return { executions: runs.length, landed, runs }
}

const steady = async ({ ids, intervalMillis, ...work }: SteadyWork, startAt: number): Promise<Report> => {
  const calls = await Promise.all(ids.map(async (id, turn) => {
    const dueAt = startAt + 1000 * turn * intervalMillis
    await sleepUntil(dueAt)
    const report = await fanout({ ...work, kind: "fanout", ids: [id], callers: 1 })
    return { ...report, millis: (monotonicMicros() - dueAt) / 1000 }
  }))
  return {
    executions: sum(calls.map(({ executions }) => executions)),
    landed: sum(calls.map(({ landed }) => landed)),
    callMillis: calls.map(({ millis }) => millis)
  }
}

/** A part is a line with its number and the time of its making. */
const stream = async (work: StreamWork, index: number): Promise<Report> => {
  const { id, intervalMillis, isKept, parts, streams, viewers, waitMillis } = work
  const report = { executions: 0, landed: 0, callMillis: [] as Array<number> }
  async function* source() {
    report.executions++
    if (waitMillis > 0) await sleep(waitMillis)
    for (let part = 0; part < parts; part++) {
      yield `${part} ${Math.round(monotonicMicros())}\n`
      if (intervalMillis > 0) await sleep(intervalMillis)
    }
  }
  const view = async (stream: number, viewer: number) => {
    let count = 0
    const onText = (text: string) => {
      for (const line of text.split("\n").slice(0, -1)) {
        const [part, madeAt] = line.split(" ")
        if (Number(part) !== count++) throw new Error("a part came out of order")
        report.callMillis.push((monotonicMicros() - Number(madeAt)) / 1000)
      }
    }
    if (index + viewer > 0) await sleep(waitMillis / 2)
    await can(session.view)({ id: `${id}:${stream}`, isKept, source, onText })
    if (count === parts) report.landed++
  }
  await Promise.all(indices(streams).flatMap((stream) => indices(viewers[index] ?? 0).map((one) => view(stream, one))))
  return report
}

/** Each product takes about 100 bytes of JSON. */
const productsOf = (bytes: number): Products =>
  Array.from({ length: bytes / 100 }, (_, id) => ({ id, name: `product ${id}`.padEnd(68, "x"), price: 9.5 }))

/** The date and the bytes take the place of the long name. */
const withBuiltIns = ({ id, price }: Products[number]) => ({
  ...{ id, name: `product ${id}`, price },
  ...{ at: new Date(1.7e12 + id), hash: Buffer.alloc(8, id) }
})

const read = async ({ callers, hasBuiltIns, ids, millis, payloadBytes }: ReadWork): Promise<Report> => {
  const products = hasBuiltIns ? productsOf(payloadBytes).map(withBuiltIns) : productsOf(payloadBytes)
  let calls = 0
  let executions = 0
  let landed = 0
  await can(session.read)({
    callers,
    nextId: () => ids[calls++ % ids.length]!,
    again: millis === "once" ? () => calls < ids.length : forMillis(millis),
    job: async () => {
      executions++
      return products
    },
    landed: (result) => {
      if (result.length === products.length) landed++
    }
  })
  if (landed !== calls) throw new Error(`${calls - landed} calls got something else`)
  return { executions, landed }
}

const rewrite = async ({ callers, ids, millis, payloadBytes }: RewriteWork): Promise<Report> => {
  const [products, again] = [productsOf(payloadBytes), forMillis(millis)]
  const [cached, forget] = [can(session.calls?.cached), can(session.forget)]
  let executions = 0
  let landed = 0
  const job = async () => (executions++, products)
  // No two callers have an id in common, so each miss runs the job.
  await Promise.all(
    ids.slice(0, callers).map(async (id) => {
      do {
        await forget(id)
        await cached(id, job)
        if ((await cached(id, job)).length === products.length) landed++
      } while (again())
    })
  )
  return { executions, landed }
}

/** Makes single calls on any session, and counts them and their jobs. */
const countedCalls = ({ call, ids, payloadBytes }: ServeWork | FleetWork) => {
  const products = productsOf(payloadBytes)
  const counts = { executions: 0, landed: 0 }
  const job = async () => {
    counts.executions++
    return products
  }
  const callOn = async ({ calls }: Session) => {
    const result = await can(calls?.[call])(orderKey(orders++ % (ids ?? Infinity)), job)
    if (result.length !== products.length) throw new Error("a call got something else")
    counts.landed++
  }
  return { callOn, counts }
}

const serve = async (work: ServeWork): Promise<Report> => {
  const { callOn, counts } = countedCalls(work)
  await serveHttp(work.connections, (port) => process.send!({ type: "listening", port }), () => callOn(session))
  return counts
}

/** The sessions of a `FleetWork`. Redis sees each as a process of its own. */
const services: Array<Session> = []

const fleet = async (work: FleetWork): Promise<Report> => {
  const { callOn, counts } = countedCalls(work)
  const again = forMillis(work.millis)
  await Promise.all(services.map(async (service) => {
    do await callOn(service)
    while (again())
  }))
  return counts
}

/** Measures the memory after a pause, so that the remains of earlier work are already garbage. */
const heapBytes = async () => {
  for (let i = 0; i < 3; i++) {
    await sleep(50)
    collectGarbage()
  }
  return process.memoryUsage().heapUsed
}

let heapBefore = 0
let locks = 0
/**
 * The functions that release the locks. They stay in memory, as in a real program, because they are part of the cost.
 */
const releases: Array<() => Promise<unknown>> = []
const delay = monitorEventLoopDelay({ resolution: 1 })

const hold = async ({ keys, ttlMillis }: HoldWork): Promise<Report> => {
  locks = keys.length
  releases.push(await can(session.hold)(keys, ttlMillis))
  return { executions: keys.length }
}

const prepare = async (work: Work, url: string) => {
  if (work.kind === "fleet") {
    while (services.length < work.services) services.push(await contender.open(url))
    return
  }
  session = sessions.get(url) ?? await contender.open(url)
  sessions.set(url, session)
  if (work.kind !== "hold") return
  const release = await can(session.hold)(work.keys.slice(0, 100).map((key) => `warm ${key}`), work.ttlMillis)
  await release()
  heapBefore = await heapBytes()
}

const play = (work: Work, startAt: number, index: number): Promise<Report> => {
  switch (work.kind) {
    case "cycle":
    case "multi":
      return cycle(work)
    case "contend":
    case "semaphore":
      return contend(work)
    case "fanout":
      return fanout(work)
    case "steady":
      return steady(work, startAt)
    case "stream":
      return stream(work, index)
    case "read":
      return read(work)
    case "rewrite":
      return rewrite(work)
    case "serve":
      return serve(work)
    case "fleet":
      return fleet(work)
    case "hold":
      return hold(work)
  }
}

const measured = async (work: Work, startAt: number, index: number): Promise<Done> => {
  const earlier = sentSoFar()
  const cpu = process.cpuUsage()
  const startedAt = monotonicMicros()
  const report = await play(work, startAt, index)
  const endedAt = monotonicMicros()
  const { system, user } = process.cpuUsage(cpu)
  const sent = Object.entries(sentSoFar()).map(([name, count]) => [name, count - (earlier[name] ?? 0)] as const)
  return {
    ...{ executions: 0, landed: 0, turns: [], runs: [], callMillis: [], ...report },
    startedAt,
    endedAt,
    cpuMicros: user + system,
    sent: Object.fromEntries(sent)
  }
}

let work: Work | undefined

const obey = async (order: Order) => {
  if (order.type === "prepare") {
    work = order.work
    await prepare(work, order.url)
    process.send!({ type: "ready" })
  } else if (order.type === "go") {
    await sleepUntil(order.startAt)
    const done = await measured(work!, order.startAt, order.index)
    process.send!({ type: "done", done })
  } else {
    const at = monotonicMicros()
    const sent = sentSoFar()
    const delayP99 = delay.percentile(99) / 1e6
    delay.disable()
    const held = { heapBytes: (await heapBytes() - heapBefore) / locks, delayP99 }
    process.send!({ type: "report", held, sent, at })
    // The delays are those since the previous report.
    delay.reset()
    delay.enable()
  }
}

process.on("message", (order: Order) => {
  obey(order).catch((error: unknown) => process.send!({ type: "failed", message: String(error) }))
})
process.send!({ type: "open" })
