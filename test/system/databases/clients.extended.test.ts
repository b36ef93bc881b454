/** Programs on node-postgres, Drizzle and Sequelize that harm their data although they hold the lock, and the remedies. */
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { describe, expect, it, onTestFinished } from "vitest"
import { Dlock } from "../../../src/index.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { waitFor } from "../../support/until.js"
import type { Connection } from "../clients/packages/postgres.js"
import { depositWithDrizzle, migrateWithDrizzle, openSequelize } from "../clients/packages/postgres.js"
import { invoiceEveryone } from "./protocol.js"
import { numberFrom, setStage } from "./stage.js"

const stage = await setStage({ replica: true })

const readCents = (connection: Connection) => numberFrom(connection, "select cents from accounts")

describe("with a replica that lags", () => {
  /** Connects to the replica, which has the test's account and applies nothing further until `catchUp`. */
  const lag = async () => {
    const replica = await stage.connect(stage.postgres.replicaUrl)
    const catchUp = async () => {
      await replica.query("select pg_wal_replay_resume()")
      const written = await stage.number("select pg_current_wal_lsn() - '0/0'")
      await waitFor(async () => await numberFrom(replica, "select pg_last_wal_replay_lsn() - '0/0'") >= written)
    }
    await catchUp()
    await replica.query("select pg_wal_replay_pause()")
    await waitFor(() => numberFrom(replica, "select pg_get_wal_replay_pause_state() = 'paused'"))
    return { replica, primary: await stage.connect(), catchUp }
  }

  it.for(
    [
      ["an order is charged twice if the check reads the replica", { from: "replica", charges: 2 }],
      ["an order is charged once if the check reads the primary", { from: "primary", charges: 1 }]
    ] as const
  )("%s", async ([, { charges, from }]) => {
    const servers = await lag()
    let charged = 0
    const chargeUnlessPaid = async () => {
      if (await readCents(servers[from]) > 0) return
      charged++
      await servers.primary.query("update accounts set cents = 1")
    }
    await Promise.all([stage.locks(), stage.locks()].map((locks) => locks.withLock(stage.account(), chargeUnlessPaid)))
    expect(charged).toBe(charges)
  })

  it.for(
    [
      ["a job that reads the replica caches the old value again after forget", { from: "replica", cached: 0 }],
      ["a job that reads the primary caches the new value after forget", { from: "primary", cached: 1 }]
    ] as const
  )("%s", async ([, { cached, from }]) => {
    const [servers, locks] = [await lag(), stage.locks()]
    const balance = () => locks.fanout(stage.account(), () => readCents(servers[from]), { keep: longTtl })
    expect(await balance()).toBe(0)
    await servers.primary.query("update accounts set cents = 1")
    await locks.forget(stage.account())
    await balance()
    await servers.catchUp()
    expect(await readCents(servers.replica)).toBe(1)
    expect(await balance()).toBe(cached)
  })
})

describe("an entity that Sequelize loaded before the lock", () => {
  it.for(
    [
      ["overwrites the previous holder's deposit", { reloads: false, cents: 1 }],
      ["loses nothing if it is read again inside the lock", { reloads: true, cents: 2 }]
    ] as const
  )("%s", async ([, { cents, reloads }]) => {
    const [orm, id] = [openSequelize(stage.postgres.url), stage.account()]
    onTestFinished(orm.close)
    const entities = [await orm.findAccount(id), await orm.findAccount(id)]
    await Promise.all(entities.map((account) =>
      stage.locks().withLock(id, async () => {
        if (reloads) await account.reload()
        account.cents += 1
        await account.save()
      })
    ))
    expect(await stage.books()).toEqual({ cents, committed: 2 })
  })
})

describe("a slow statement whose client times out", () => {
  it.for(
    [
      ["still commits, so every customer gets two invoices", { inTransaction: false, invoices: 200 }],
      ["is rolled back in an explicit transaction", { inTransaction: true, invoices: 100 }]
    ] as const
  )("%s", async ([, { inTransaction, invoices }]) => {
    const invoice = (timeout: number) =>
      stage.locks().withLock(stage.account(), async () => {
        const connection = await stage.connect()
        try {
          if (inTransaction) await connection.query("begin")
          await connection.query({ text: invoiceEveryone, query_timeout: timeout })
          if (inTransaction) await connection.query("commit")
        } finally {
          await connection.end()
        }
      })
    await stage.closeGate("invoices", "statement")
    await expect(invoice(500)).rejects.toThrow("Query read timeout")
    await Promise.all([invoice(longLimit), stage.untilAtGate(2).then(stage.openGate)])
    await stage.settled()
    expect(await stage.number("select count(*) from invoices")).toBe(invoices)
  })
})

describe.each(["a timeout", "an interruption"])("a transaction of Drizzle under %s", (ending) => {
  it.for(
    [
      ["outlives its lock, and a deposit is lost", { isProtected: false, cents: 1 }],
      ["keeps its lock to the end with Effect.uninterruptible", { isProtected: true, cents: 2 }]
    ] as const
  )("%s", async ([, { cents, isProtected }]) => {
    const [id, connection, other] = [stage.account(), await stage.connect(), await stage.connect()]
    const timeoutMillis = 500
    const transaction = Effect.tryPromise(() => depositWithDrizzle(connection, id))
    const job = isProtected ? Effect.uninterruptible(transaction) : transaction
    const interruption = new AbortController()
    await stage.closeGate("accounts", "statement")
    const first = Effect.runPromiseExit(
      job.pipe(
        Effect.timeout(ending === "a timeout" ? timeoutMillis : longLimit),
        Dlock.withLock(id),
        Effect.provide(Dlock.layerRedis({ url: stage.redis.url, ttl: longTtl, commandTimeout: longLimit }))
      ),
      { signal: interruption.signal }
    )
    await stage.untilAtGate()
    // The job's timer is in this process and began earlier, so it fires before this one.
    if (ending === "a timeout") await sleep(timeoutMillis)
    else interruption.abort()

    const next = stage.locks().withLock(id, () => depositWithDrizzle(other, id))
    await waitFor(() => isProtected ? stage.isLockAwaited(id) : stage.isRowAwaited())
    await stage.openGate()
    await next
    expect((await first)._tag).toBe("Failure")
    expect(await stage.books()).toEqual({ cents, committed: 2 })
  })
})

describe("a migration of Drizzle across an empty restart of Redis", () => {
  const writeMigration = (statement: string): string => {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-migrations-"))
    onTestFinished(() => fs.rmSync(folder, { recursive: true }))
    fs.mkdirSync(path.join(folder, "meta"))
    fs.writeFileSync(path.join(folder, "meta/_journal.json"), JSON.stringify({ entries: [{ when: 1, tag: "first" }] }))
    fs.writeFileSync(path.join(folder, "first.sql"), statement)
    return folder
  }

  it.for(
    [
      ["runs twice", { isLocked: false, runs: 2 }],
      ["runs once with pg_advisory_lock on its connection", { isLocked: true, runs: 1 }]
    ] as const
  )("%s", async ([, { isLocked, runs }]) => {
    const folder = writeMigration("update accounts set cents = cents + 1")
    const start = () =>
      stage.locks().withLock(stage.account(), async () => {
        const connection = await stage.connect()
        try {
          if (isLocked) await connection.query("select pg_advisory_lock(1)")
          await migrateWithDrizzle(connection, folder)
        } finally {
          await connection.end()
        }
      })
    await stage.closeGate("accounts", "statement")
    // The first holder may or may not learn that its lock is lost. Its migration goes on either way.
    const first = Promise.allSettled([start()])
    await stage.untilAtGate()
    await stage.redis.restart()
    const overlap = isLocked ? stage.untilAtGate(2) : waitFor(stage.isRowAwaited)
    await Promise.all([first, start(), overlap.then(stage.openGate)])
    expect(await stage.books()).toEqual({ cents: runs, committed: runs })
  })
})
