/** The servers of one test file, and the means to put the events in them in a certain order. */
import { randomUUID } from "node:crypto"
import { afterAll, afterEach, beforeAll, beforeEach } from "vitest"
import { DlockPromise } from "../../../src/index.js"
import { longLimit } from "../../support/longLimit.js"
import { longTtl } from "../../support/longTtl.js"
import { startPostgres } from "../../support/postgresServer.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import type { Connection } from "../clients/packages/postgres.js"
import { connect } from "../clients/packages/postgres.js"
import type { Program, Reply, Request } from "./protocol.js"
import { bundleWorker } from "./workerBundle.js"

/** The ledger has a row for each committed deposit, whatever its caller was told. */
const schema = `
  drop schema if exists public, drizzle cascade;
  create schema public;
  create table accounts (id text primary key, cents integer not null, fence bigint not null default 0);
  create table ledger ();
  create table customers as select generate_series(1, 100) as id;
  create table invoices (customer integer);
  create function note() returns trigger language plpgsql
    as 'begin insert into ledger default values; return null; end';
  create trigger note after update on accounts for each row execute function note();
  create function gate() returns trigger language plpgsql
    as 'begin perform pg_advisory_xact_lock_shared(0); return null; end'`

/** The first column of the first row, as a number. */
export const numberFrom = async (connection: Connection, query: string): Promise<number> =>
  Number(Object.values((await connection.query<object>(query)).rows[0] ?? {})[0])

/** The ttl of a process whose lease must expire. All others have `longTtl`. */
export const shortTtl = 2_000

/** Call it at the top of a test file. Each test gets empty tables, and an account of its own with no cents. */
export const setStage = async (options?: Parameters<typeof startPostgres>[0]) => {
  const [postgres, redis] = await Promise.all([startPostgres(options), startRedis()])
  const admin = await connect(postgres.url)
  const number = (query: string) => numberFrom(admin, query)
  const sessions = (condition: string) =>
    number(`
      select count(*) from pg_stat_activity
      where backend_type = 'client backend' and pid <> pg_backend_pid() and ${condition}`)
  const openGate = () => admin.query("select pg_advisory_unlock_all()")
  /** Waits until every transaction has ended, including those whose clients are gone. */
  const settled = () => waitFor(async () => await sessions("state <> 'idle'") === 0)

  type Cleanups = Array<() => Promise<unknown>>
  const [ofFile, ofTest]: [Cleanups, Cleanups] = [[], []]
  let cleanups = ofFile
  const cleanUp = (list: Cleanups) => Promise.all(list.splice(0).map((cleanup) => cleanup()))
  let account = ""

  const locks = () => {
    const instance = DlockPromise.make({
      url: redis.url,
      ttl: longTtl,
      // The tests restart Redis to get two holders.
      graceAfterRestart: 0,
      commandTimeout: longLimit,
      redis: { connectTimeout: longLimit }
    })
    cleanups.push(() => instance.close())
    return instance
  }
  let observer: DlockPromise.Instance
  beforeAll(() => {
    observer = locks()
  })
  beforeEach(async () => {
    cleanups = ofTest
    account = randomUUID()
    await admin.query(`${schema}; insert into accounts values ('${account}', 0)`)
  })
  afterEach(async () => {
    await openGate()
    await cleanUp(ofTest)
    await settled()
  })
  afterAll(async () => {
    await cleanUp(ofFile)
    await admin.end()
    await Promise.all([postgres.stop(), redis.stop()])
  })

  return {
    postgres,
    redis,
    admin,
    number,
    sessions,
    settled,
    account: () => account,

    /** The balance beside the number of deposits, of a cent each, that were committed. */
    books: async () => {
      await settled()
      return {
        cents: await number("select cents from accounts"),
        committed: await number("select count(*) from ledger")
      }
    },

    /** From now until `openGate`, a write to the table waits at the end of its statement, or in its commit. */
    closeGate: (table: string, at: "statement" | "commit") =>
      admin.query(`
        select pg_advisory_lock(0);
        create constraint trigger gate after insert or update on ${table}
          initially ${at === "commit" ? "deferred" : "immediate"} for each row execute function gate()`),
    openGate,
    /** Waits until so many sessions wait at the gate, or for another advisory lock. */
    untilAtGate: (count = 1) => waitFor(async () => await sessions("wait_event = 'advisory'") === count),
    isRowAwaited: async () => await sessions("wait_event = 'transactionid'") > 0,
    isLockAwaited: async (key: string) => (await observer.inspect(key)).waiting > 0,

    // What these three open is closed after the test, or after the file if no test has begun.
    locks,
    connect: async (url = postgres.url) => {
      const connection = await connect(url)
      cleanups.push(() => connection.end())
      return connection
    },
    startProcess: async (ttl = longTtl) => {
      const worker = spawnWorker(await bundleWorker(), { args: [redis.url, postgres.url, String(ttl)] })
      cleanups.push(() => worker.kill())
      await worker.next((message) => message === "ready", longLimit)
      let calls = 0
      /** Runs a program on the test's account. It never rejects, because a test may kill the process instead. */
      const run = (program: Program): Promise<Reply["outcome"]> => {
        const call = ++calls
        worker.send({ call, program, id: account } satisfies Request)
        return worker.next((reply: Reply) => reply.call === call, longLimit)
          .then(({ outcome }: Reply) => outcome, String)
      }
      return { ...worker, run }
    }
  }
}

export type Process = Awaited<ReturnType<Awaited<ReturnType<typeof setStage>>["startProcess"]>>
