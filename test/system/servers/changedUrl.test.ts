/** "Moving to another server" in docs/failover.md: an old and a new process, whose URLs differ during a deploy. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomBytes } from "node:crypto"
import { Dlock, Singleton } from "../../../src/index.js"
import { textOf } from "../../docs/listings.js"
import { redisWith, serve, test } from "../../support/faults.js"
import { plainCron } from "../../support/plainCron.js"
import { until } from "../../support/until.js"
import { ask, follow } from "./topologies.js"

const serverWith = (password: string | undefined) =>
  Effect.gen(function*() {
    const server = yield* redisWith({ args: ["--repl-diskless-sync-delay", "0"] })
    if (password === undefined) return server
    yield* ask(server, (client) => client.config("SET", "requirepass", password))
    return { ...server, url: server.url.replace("//", `//:${password}@`) }
  })

type Server = Effect.Success<ReturnType<typeof serverWith>>

const setMasterauth = (server: Server, password: string) =>
  ask(server, (client) => client.config("SET", "masterauth", password))

const roleOf = (server: Server) => Effect.runPromise(ask(server, async (client) => (await client.role())[0]))

const steps = textOf("docs/failover.md").split("\n## ").find((text) => text.startsWith("Moving to"))!

/** Step 1. It waits for those lines of `INFO replication` that the steps name. */
const replicate = (old: Server, next: Server) => {
  const statuses = steps.match(/master_link_status:up|state=online/g)!
  const infoOf = (server: Server) => Effect.runPromise(ask(server, (client) => client.info("replication")))
  const isReady = async () => {
    const listed = (await infoOf(old)).split("\n").find((line) => line.includes(`port=${next.port},`))
    const info = `${listed} ${await infoOf(next)}`
    return statuses.every((status) => info.includes(status))
  }
  return Effect.andThen(ask(next, (client) => client.replicaof("127.0.0.1", old.port)), until(isReady))
}

const failOver = (old: Server, next: Server) =>
  ask(old, (client) => client.call("FAILOVER", "TO", "127.0.0.1", next.port, "TIMEOUT", 5_000))

/** Each process leads and runs a cron job. Returns the most leaders at one time, and whether a tick has run twice. */
const deploy = (old: Server, next: Server, promote: Effect.Effect<unknown>) =>
  Effect.gen(function*() {
    const [leaders, ticks] = [new Set<string>(), [] as Array<readonly [string, number]>]
    let most = 0
    const start = (name: string, { url }: Server) =>
      Effect.flatMap(serve(url, { ttl: "3 seconds" }), ({ dlock }) => {
        const lead = Effect.sync(() => most = Math.max(most, leaders.add(name).size)).pipe(
          Effect.andThen(Effect.never),
          Effect.ensuring(Effect.sync(() => leaders.delete(name)))
        )
        const tick = ({ scheduledAt }: Singleton.CronContext) => Effect.sync(() => ticks.push([name, +scheduledAt]))
        const jobs = Layer.merge(
          Singleton.layer("outbox", lead),
          Singleton.cron("invoices", "* * * * * *", tick, plainCron)
        )
        return Effect.provideService(Layer.build(jobs), Dlock.Dlock, dlock)
      })
    yield* Effect.andThen(start("old", old), replicate(old, next))
    yield* until(() => leaders.has("old") && ticks.length > 0)
    yield* Effect.andThen(promote, until(() => roleOf(next), (role) => role === "master"))
    yield* start("new", next)
    yield* until(() => leaders.has("new") && ticks.filter(([name]) => name === "new").length >= 4)
    return { most, hasRunTwice: new Set(ticks.map(([, tick]) => tick)).size < ticks.length }
  })

describe.concurrent("a deploy that changes the URL", () => {
  test("It gives two leaders, and runs ticks twice, while both servers are primaries", () =>
    Effect.gen(function*() {
      const [old, next] = [yield* serverWith(undefined), yield* serverWith(undefined)]
      const promote = ask(next, (client) => client.replicaof("NO", "ONE"))
      assert.deepStrictEqual(yield* deploy(old, next, promote), { most: 2, hasRunTwice: true })
    }))

  for (const passwords of [[], ["old-secret", "new-secret"]] as const) {
    test(`It does neither after FAILOVER, with ${passwords.length} passwords`, () =>
      Effect.gen(function*() {
        const [ofOld, ofNext] = passwords
        const [old, next, standby] = [yield* serverWith(ofOld), yield* serverWith(ofNext), yield* serverWith(undefined)]
        yield* Effect.all([setMasterauth(old, ofNext ?? ""), setMasterauth(next, ofOld ?? "")])
        // Without `TO`, the old server would promote this replica.
        yield* Effect.andThen(setMasterauth(standby, ofOld ?? ""), follow(standby, old))
        assert.deepStrictEqual(yield* deploy(old, next, failOver(old, next)), { most: 1, hasRunTwice: false })
      }))
  }

  // The old server lists the new one as online much earlier. FAILOVER would then pause all writes, and time out.
  test("Step 1 lasts until the new server has loaded the data", () =>
    Effect.gen(function*() {
      // The new server takes 10 ms to load each key, and answers after each.
      const slowly = ["--key-load-delay", "10000", "--loading-process-events-interval-bytes", "1024"]
      const [old, next] = [yield* serverWith(undefined), yield* redisWith({ args: slowly })]
      const keys = Array.from({ length: 300 }, (_, i) => `key:${i}`)
      yield* ask(old, (client) => client.mset(keys.flatMap((key) => [key, randomBytes(1_024)])))
      yield* replicate(old, next)
      assert.strictEqual(yield* ask(next, (client) => client.dbsize()), keys.length)
    }))

  test("Without the old server's `masterauth`, FAILOVER replies OK, but promotes nothing", () =>
    Effect.gen(function*() {
      const [old, next] = [yield* serverWith(undefined), yield* serverWith("secret")]
      yield* replicate(old, next)
      assert.strictEqual(yield* failOver(old, next), "OK")
      yield* until(() => /NOAUTH/.test(old.output()))
      assert.strictEqual(yield* Effect.promise(() => roleOf(next)), "slave")
    }))
})
