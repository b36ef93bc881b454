/** The contents of a Redis as a file, and back. */
import * as Schema from "effect/Schema"
import type { Redis } from "ioredis"
import * as fs from "node:fs"

const Recording = Schema.Struct({
  at: Schema.Number,
  /** By the name of each sample. */
  notes: Schema.Array(Schema.Tuple([Schema.String, Schema.String])),
  /** The name, the type, the reply to `PTTL`, and the arguments of the command that writes the value. */
  keys: Schema.Array(
    Schema.Tuple([
      Schema.String,
      Schema.Literals(["string", "hash", "zset"]),
      Schema.Number,
      Schema.Array(Schema.String)
    ])
  )
})

const decode = (text: string) => Schema.decodeUnknownSync(Recording)(JSON.parse(text))

const folder = new URL("releases/", import.meta.url)

export const recordedReleases = (): ReadonlyArray<string> =>
  fs.readdirSync(folder).map((file) => file.replace(/\.json$/, ""))

const valueOf = async (client: Redis, key: string, type: string): Promise<ReadonlyArray<string | null>> => {
  switch (type) {
    case "string":
      return [await client.get(key)]
    case "hash":
      return Object.entries(await client.hgetall(key)).flat()
    case "zset":
      // `ZADD` takes each score before its member.
      return (await client.zrange(key, "0", "-1", "WITHSCORES")).flat().map(String).toReversed()
    default:
      throw new Error(`${key} has the type ${type}, which cannot be recorded`)
  }
}

export const save = async (client: Redis, release: string, notes: ReadonlyMap<string, string>): Promise<void> => {
  const [at, keys] = [Date.now(), Array<unknown>()]
  for (const key of (await client.keys("*")).sort()) {
    const type = await client.type(key)
    keys.push([key, type, await client.pttl(key), await valueOf(client, key, type)])
  }
  const lines = (rows: ReadonlyArray<unknown>) => `[\n${rows.map((row) => JSON.stringify(row)).join(",\n")}\n]`
  const text = `{"at":${at},"notes":${lines([...notes])},"keys":${lines(keys)}}\n`
  decode(text)
  fs.writeFileSync(new URL(`${release}.json`, folder), text)
}

/** The short leases of the recorder have ended by then, so no test waits for them. */
const ageMillis = 10_000

/** With this lead, the clock alone gives lower fences than the recorded ones. */
const fenceLeadMillis = 3_600_000

const writes = { string: "SET", hash: "HSET", zset: "ZADD" }

/** Fills Redis as if the release had just crashed, and returns the notes. Times have 13 digits, and fences have 16. */
export const load = async (client: Redis, release: string): Promise<ReadonlyMap<string, string>> => {
  const text = fs.readFileSync(new URL(`${release}.json`, folder), "utf8")
  // Whole seconds, as the ticks of a cron job have.
  const shift = 1_000 * Math.floor((Date.now() - ageMillis - decode(text).at) / 1_000)
  const { keys, notes } = decode(
    text.replace(/\b\d{13}\b/g, (time) => `${Number(time) + shift}`)
      .replace(/\b\d{16}\b/g, (fence) => `${Number(fence) + 1_000 * (shift + fenceLeadMillis)}`)
  )
  const transaction = client.multi()
  for (const [key, type, ttl, value] of keys) {
    transaction.call(writes[type], key, ...value)
    if (ttl >= 0) transaction.pexpire(key, ttl - ageMillis)
  }
  for (const [error] of await transaction.exec() ?? []) if (error) throw error
  return new Map(notes)
}
