/** "Moving to another server" in docs/failover.md: an old and a new process, whose URLs differ during a deploy. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Dlock, Singleton } from "../../../src/index.js"
import { redisWith, serve, test } from "../../support/faults.js"
import { until, waitFor } from "../../support/until.js"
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
        const jobs = Layer.merge(Singleton.layer("outbox", lead), Singleton.cron("invoices", "* * * * * *", tick))
        return Effect.provideService(Layer.build(jobs), Dlock.Dlock, dlock)
      })
    yield* Effect.andThen(start("old", old), follow(next, old))
    yield* until(() => leaders.has("old") && ticks.length > 0)
    yield* Effect.andThen(promote, until(() => roleOf(next), (role) => role === "master"))
    yield* start("new", next)
    yield* until(() => leaders.has("new") && ticks.filter(([name]) => name === "new").length >= 4)
    return { most, hasRunTwice: new Set(ticks.map(([, tick]) => tick)).size < ticks.length }
  })

/** A replica reports its link as up a moment before its primary accepts it as a target. */
const failOver = (old: Server, next: Server) =>
  ask(old, async (client) => {
    await waitFor(async () => (await client.info("replication")).includes(`port=${next.port},state=online`))
    return client.call("FAILOVER", "TO", "127.0.0.1", next.port, "TIMEOUT", 5_000)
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

  test("Without the old server's `masterauth`, FAILOVER replies OK, but promotes nothing", () =>
    Effect.gen(function*() {
      const [old, next] = [yield* serverWith(undefined), yield* serverWith("secret")]
      yield* follow(next, old)
      assert.strictEqual(yield* failOver(old, next), "OK")
      yield* until(() => /NOAUTH/.test(old.output()))
      assert.strictEqual(yield* Effect.promise(() => roleOf(next)), "slave")
    }))
})
