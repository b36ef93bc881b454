/**
 * Observes a Redis server: its commands by source, its published messages and its keys. Counts cover the whole server,
 * so a test that counts needs a dedicated server.
 */
import * as Effect from "effect/Effect"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"

/** Something to run while the server is watched. */
export type Body<A> = Effect.Effect<A, unknown> | (() => PromiseLike<A> | A)

/** How often each command was called, by lower case name: `{ evalsha: 2 }`. */
export type Counts = Record<string, number>

const run = async <A>(body: Body<A>): Promise<A> => Effect.isEffect(body) ? Effect.runPromise(body) : body()

export const withClient = async <A>(url: string, use: (client: Redis) => Promise<A>): Promise<A> => {
  const client = new Redis(url, { lazyConnect: true, retryStrategy: () => null })
  client.on("error", () => {})
  try {
    await client.connect()
    return await use(client)
  } finally {
    client.disconnect()
  }
}

const parseCommandStats = (info: string): Counts =>
  Object.fromEntries(
    [...info.matchAll(/^cmdstat_([^:\r\n]+):calls=(\d+)/gm)].map(([, name, calls]) => [name!, Number(calls)])
  )

/** Calls since the server started or was reset, from INFO commandstats. Calls from inside scripts count as well. */
export const commandCounts = (url: string): Promise<Counts> =>
  withClient(url, async (client) => parseCommandStats(await client.info("commandstats")))

/**
 * Counts the calls made while the body runs, from INFO commandstats. Subcommands appear as `config|get`. The counts are
 * exact and include admin commands and calls inside scripts; `watchCommands` separates the latter. Resets the server's
 * statistics.
 */
export const countCommands = async <A>(
  admin: Redis,
  body: Body<A>
): Promise<{ readonly value: A; readonly counts: Counts }> => {
  await admin.config("RESETSTAT")
  const value = await run(body)
  const { "config|resetstat": resets = 1, ...counts } = parseCommandStats(await admin.info("commandstats"))
  return { value, counts: resets > 1 ? { ...counts, "config|resetstat": resets - 1 } : counts }
}

/** One command as MONITOR shows it. */
export interface SeenCommand {
  readonly command: string
  readonly args: ReadonlyArray<string>
  /** The client's address, or "lua" when a script called it. */
  readonly source: string
}

/** What MONITOR showed while a body ran. */
export interface Watched<A> {
  readonly value: A
  /** Commands that clients issued. An EVALSHA counts as one. */
  readonly issued: Counts
  /** Commands that scripts called inside. */
  readonly inScripts: Counts
  /** PUBLISH and SPUBLISH, by clients and by scripts. The message is escaped as MONITOR prints it. */
  readonly published: ReadonlyArray<{ readonly channel: string; readonly message: string }>
  /** All commands, in order of execution. */
  readonly seen: ReadonlyArray<SeenCommand>
}

const countBy = (seen: ReadonlyArray<SeenCommand>): Counts => {
  const counts: Counts = {}
  for (const { command } of seen) counts[command] = (counts[command] ?? 0) + 1
  return counts
}

/**
 * Watches the server with MONITOR while the body runs. The result has exactly the commands executed between the start
 * and the end of the body. MONITOR shows neither admin commands (CONFIG, CLIENT KILL, ACL) nor AUTH and HELLO. It does
 * show the handshake of a client (INFO, CLIENT SETINFO), so connect first.
 */
export const watchCommands = <A>(url: string, body: Body<A>): Promise<Watched<A>> =>
  withClient(url, async (client) => {
    const monitor = await client.monitor()
    try {
      const seen: Array<SeenCommand> = []
      const marks = new Map<string, () => void>()
      monitor.on("monitor", (_time: string, [command = "", ...args]: ReadonlyArray<string>, source: string) => {
        const mark = command.toLowerCase() === "echo" ? marks.get(args[0] ?? "") : undefined
        if (mark === undefined) seen.push({ command: command.toLowerCase(), args, source })
        else mark()
      })
      // MONITOR preserves order, so all earlier commands have arrived when the mark arrives.
      const settled = async () => {
        const mark = randomUUID()
        const shown = new Promise<void>((resolve) => marks.set(mark, resolve))
        await client.echo(mark)
        await shown
      }
      await settled()
      seen.length = 0
      const value = await run(body)
      await settled()
      const published = seen.filter(({ command }) => command === "publish" || command === "spublish")
      return {
        value,
        issued: countBy(seen.filter(({ source }) => source !== "lua")),
        inScripts: countBy(seen.filter(({ source }) => source === "lua")),
        published: published.map(({ args: [channel = "", message = ""] }) => ({ channel, message })),
        seen
      }
    } finally {
      monitor.disconnect()
    }
  })

/** Every key of the database, sorted. */
export const allKeys = (url: string, pattern = "*"): Promise<ReadonlyArray<string>> =>
  withClient(url, async (client) => {
    const keys = new Set<string>()
    for await (const batch of client.scanStream({ match: pattern, count: 1000 })) {
      for (const key of batch) keys.add(key)
    }
    return [...keys].sort()
  })

/** Whether a lock's record has an unexpired holder, waiter or tombstone (lock.lua). */
const isInUse = (record: Record<string, string>, now: number): boolean =>
  Object.entries(record).some(([field, value]) =>
    field !== "#" && Number(value.split(" ")[field === "#1" ? 0 : 1]) > now
  )

/** All keys except the `fence` and `order` keys of free locks, the high-water marks, and the notes of the grace. */
export const keysInUse = async (url: string): Promise<ReadonlyArray<string>> => {
  const keys = await allKeys(url)
  return withClient(url, async (client) => {
    const [seconds, micros] = await client.time()
    const now = Number(seconds) * 1_000 + Number(micros) / 1_000
    const free = new Set<string>()
    for (const key of keys.filter((key) => key.endsWith(":fence"))) {
      if (isInUse(await client.hgetall(key), now)) continue
      free.add(key).add(key.replace(/fence$/, "order"))
    }
    return keys.filter((key) => !free.has(key) && !/:highwater|:server(:\{.*\})?$/.test(key))
  })
}
