/**
 * `node --import tsx record.mjs <url of an empty Redis> <index of the library>` prints all that a release can leave in
 * Redis for long. Save it in `releases` when a release changes a format, and never edit those files.
 */
import { Effect, Layer, Schema } from "effect"
import { Redis } from "ioredis"
import { pathToFileURL } from "node:url"

const [url, index] = process.argv.slice(2)
const library = await import(pathToFileURL(index).href)
const { Dlock, Fencing, Singleton, Ticket } = library
const client = new Redis(url)
const long = "30 days"

/** Returns what was stored. A release that lacks a feature leaves that out. */
const store = Effect.gen(function*() {
  const has = {}
  const attempt = (name, make) =>
    Effect.map(Effect.exit(Effect.suspend(make)), (exit) => exit._tag === "Success" && (has[name] = exit.value ?? true))
  const cached = (id, job, options) => Dlock.fanout(id, job, { keep: long, ...options })
  yield* attempt("fence", () => Effect.scoped(Effect.map(Dlock.lock("released"), (lock) => lock.fencingToken)))
  yield* attempt("hold", () => Dlock.singleton("reserved", Effect.void, { hold: long }))
  yield* attempt(
    "permits",
    () => Effect.asVoid(Effect.flatMap(Dlock.semaphore("permits", { permits: 3, ttl: long }), ({ take }) => take(2)))
  )
  yield* attempt(
    "ticket",
    () =>
      Effect.flatMap(
        Dlock.lock("ticket", { ttl: long }),
        (lock) => Effect.map(lock.handOver, Schema.encodeSync(Ticket.Ticket))
      )
  )
  yield* attempt("mark", () => Fencing.write(client, { key: "mark", fencingToken: 2 }, "mark", "SET", "new"))
  yield* attempt("json", () => Effect.asVoid(cached("json", Effect.succeed({ list: [1, "]"] }))))
  yield* attempt("date", () => Effect.asVoid(cached("date", Effect.succeed(new Date(5)))))
  yield* attempt(
    "failure",
    () => Effect.asVoid(Effect.flip(cached("failure", Effect.fail("no"), { keep: () => long })))
  )
  yield* attempt("cron", () => Effect.asVoid(Layer.build(Singleton.cron("cron", "* * * * * *", Effect.never))))
  yield* Effect.sleep(2_500)
  return has
})

const reads = { string: ["GET"], hash: ["HGETALL"], zset: ["ZRANGE", 0, -1, "WITHSCORES"] }

const dump = async (has) => {
  const [at, lines] = [Date.now(), []]
  for (const key of (await client.keys("*")).sort()) {
    const type = await client.type(key)
    const [command, ...args] = reads[type]
    const value = await client.eval(`return redis.call(unpack(ARGV))`, 0, command, key, ...args)
    lines.push(JSON.stringify([key, type, await client.pttl(key), value]))
  }
  console.log(`{"at":${at},"has":${JSON.stringify(has)},"keys":[\n${lines.join(",\n")}\n]}`)
  // As in a crash, nothing is released.
  process.exit(0)
}

await Effect.runPromise(
  Effect.flatMap(store, (has) => Effect.promise(() => dump(has))).pipe(
    Effect.scoped,
    Effect.provide(Dlock.layerRedis({ url, ttl: 1_000, graceAfterRestart: 1_000 }))
  )
)
