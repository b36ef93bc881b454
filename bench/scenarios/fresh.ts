/** The first operations of a process, whose code has not run before. */
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import type { RedisServer } from "../../test/support/redisServer.js"
import { startRedis } from "../../test/support/redisServer.js"
import { build, built } from "../support/built.js"
import { folderOf } from "../support/peers.js"
import type { Section } from "../support/report.js"
import { formatAll, judge } from "../support/report.js"
import { compareAndDelete } from "../support/scripts.js"

interface Program {
  readonly name: string
  /** The folder in which Node looks up the names of packages. */
  readonly cwd: string
  /** Defines `once`, which acquires a lock and releases it. */
  readonly source: string
}

/** Milliseconds for each operation: the first, the 11th to the 100th, and the 101st to the 1,000th. */
type Times = readonly [number, number, number]

const ends = [1, 10, 100, 1_000]

const timesOf = async ({ cwd, source }: Program, { url }: RedisServer): Promise<Times> => {
  const program = `const url = ${JSON.stringify(url)}
    ${source}
    // Waits until the client is connected.
    await new Promise((resolve) => setTimeout(resolve, 200))
    const times = []
    let done = 0
    for (const end of ${JSON.stringify(ends)}) {
      const [startedAt, before] = [performance.now(), done]
      for (; done < end; done++) await once()
      times.push((performance.now() - startedAt) / (end - before))
    }
    console.log(JSON.stringify(times))
    process.exit()`
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { cwd })
  const [first, , next, last] = JSON.parse(stdout)
  return [first, next, last]
}

const cwd = fileURLToPath(new URL("../../", import.meta.url))

const programs: ReadonlyArray<Program> = [
  {
    name: "raw",
    cwd,
    source: `import { Redis } from "ioredis"
      const client = new Redis(url)
      const sha = await client.script("LOAD", ${JSON.stringify(compareAndDelete)})
      const once = async () => {
        await client.set("key", "token", "PX", 10_000, "NX")
        await client.evalsha(sha, 1, "key", "token")
      }`
  },
  {
    name: "**effect-dlock**",
    cwd,
    source: `import * as Effect from "effect/Effect"
      import * as ManagedRuntime from "effect/ManagedRuntime"
      import * as Dlock from ${JSON.stringify(built.href)}
      const runtime = ManagedRuntime.make(Dlock.layerRedis({ url }))
      await runtime.runPromise(Effect.void)
      const once = () => runtime.runPromise(Effect.scoped(Dlock.once("key")))`
  },
  {
    name: "redis-semaphore",
    cwd: folderOf("peers"),
    source: `import { Redis } from "ioredis"
      import { Mutex } from "redis-semaphore"
      const client = new Redis(url)
      const once = async () => {
        const mutex = new Mutex(client, "key")
        await mutex.acquire()
        await mutex.release()
      }`
  }
]

const parts = [0, 1, 2] as const

const wanted = [
  { what: "ms, the first operation", atMost: 4 },
  { what: "of raw, operations 11 to 100", atLeast: 0.5 },
  { what: "of raw, operations 101 to 1,000", atLeast: 0.6 }
] as const

export const fresh = async (quick: boolean): Promise<Section> => {
  build()
  const server = await startRedis()
  const all = programs.map((): Array<Times> => [])
  try {
    // Afterwards the server knows all scripts.
    for (const program of programs) await timesOf(program, server)
    for (let round = 0; round < (quick ? 3 : 15); round++) {
      for (const [index, program] of programs.entries()) all[index]!.push(await timesOf(program, server))
    }
  } finally {
    await server.stop()
  }
  const [raw = []] = all
  const valuesOf = (times: ReadonlyArray<Times>, part: typeof parts[number]) =>
    times.map((one, round) => part === 0 ? one[0] : raw[round]![part] / one[part])
  return {
    title: "A process that has just begun: free locks, one after the other",
    header: ["", "ms, the first", "of raw, the 11th to the 100th", "of raw, the 101st to the 1,000th"],
    rows: programs.map(({ name }, i) => [name, ...parts.map((part) => formatAll(valuesOf(all[i]!, part)))]),
    verdicts: parts.map((part) => judge(wanted[part], valuesOf(all[1]!, part))),
    notes: "Fresh processes in turns, connected before, the built package. One `runPromise` an operation."
  }
}
