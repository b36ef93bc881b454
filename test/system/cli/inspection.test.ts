/** The output of `dlock ls`, `inspect`, `top` and `release`, for people and for programs. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import { Redis } from "ioredis"
import { spawn } from "node:child_process"
import * as fs from "node:fs"
import { inject, onTestFinished } from "vitest"
import { killOnExit } from "../../support/children.js"
import { dueTick } from "../../support/dueTick.js"
import { refusedBy } from "../../support/everything.js"
import { needsLinux } from "../../support/needs.js"
import type { RedisServer } from "../../support/redisServer.js"
import { startRedis } from "../../support/redisServer.js"
import { countCommands } from "../../support/redisSpy.js"
import { waitFor } from "../../support/until.js"
import { makeJournal, runCli, startCli, viewerRules } from "./support.js"

let server: RedisServer
let admin: Redis
let locks: ManagedRuntime.ManagedRuntime<Dlock.Dlock, Dlock.BackendError>
const held = Effect.runSync(Scope.make())

/** A key with an escape sequence, which a terminal would execute unless it is escaped. */
const hostile = "orders/\x1b]0;mine\x07"

beforeAll(async () => {
  server = await startRedis()
  admin = new Redis(server.url)
  // Longer than a busy machine takes to list 100,000 copies of a lock.
  locks = ManagedRuntime.make(Dlock.layerRedis({ url: server.url, metadata: "", ttl: "30 minutes" }))
  await locks.runPromise(
    Scope.provide(
      held
    )(Effect.gen(function*() {
      yield* Dlock.lock("orders/1", { metadata: "web-1" })
      yield* Effect.forkScoped(Dlock.lock("orders/1", { reentrant: "wait" }))
      yield* Dlock.lock(hostile, { metadata: "\u202eweb" })
      const permits = yield* Dlock.semaphore("encoding", { permits: 3 })
      yield* permits.take(2)
      const leads = yield* Deferred.make<void>()
      yield* Effect.forkScoped(Dlock.fanout("visits", Effect.andThen(Deferred.succeed(leads, void 0), Effect.never)))
      yield* Deferred.await(leads)
    }))
  )
  await waitFor(async () => (await locks.runPromise(Dlock.inspect("orders/1"))).waiting === 1)
})

afterAll(async () => {
  await Effect.runPromise(Scope.close(held, Exit.void))
  await locks.dispose()
  admin.disconnect()
  await server.stop()
})

const lines = (text: string): ReadonlyArray<string> => text.trimEnd().split("\n")

describe("dlock ls", () => {
  it("`dlock ls` lists locks of every kind that are held or waited for, and escapes control characters", async () => {
    const { code, stderr, stdout } = await runCli(server.url, ["ls"])
    assert.deepStrictEqual([code, stderr], [0, ""])
    const [header, ...rows] = lines(stdout)
    assert.match(header!, /^KIND +HOLDERS +WAITING +SINCE +LEFT +KEY$/)
    assert.deepStrictEqual(
      rows.map((row) => row.replace(/\s+\d+(?:ms|m|s)(?: \d+s)?(?= )/g, " …").replace(/ +/g, " ")).sort(),
      [
        "flight 1 0 … … visits",
        "lock 1 0 … … orders/\\u{1b}]0;mine\\u{7} (\\u{202e}web)",
        "lock 1 1 … … orders/1 (web-1)",
        "semaphore 2 of 3 0 … … encoding"
      ]
    )
  })

  it("`dlock ls` filters by the start of a key, by kind and by prefix", async () => {
    const count = async (...args: ReadonlyArray<string>) =>
      lines((await runCli(server.url, ["ls", ...args])).stdout).length - 1
    assert.deepStrictEqual(
      await Promise.all([count("orders/"), count("--kind", "flight"), count("--prefix", "another")]),
      [2, 1, 0]
    )
  })

  const listsOnly = "It lists only keys that are held or waited for, and no cached results or idle cron jobs."

  it("`dlock ls` names the prefixes that have locks when the given one has none", async () => {
    const { code, stderr } = await runCli(server.url, ["ls", "--prefix", "another"])
    assert.deepStrictEqual([code, stderr], [
      0,
      `dlock: Found nothing in database 0 at ${new URL(server.url).host} under the prefix "another". ${listsOnly} ` +
      `This database has locks under "dlock".\n`
    ])
  })

  it("`dlock ls` does not say that nothing is held when only its filters match nothing", async () => {
    const { stderr } = await runCli(server.url, ["ls", "orders/", "--kind", "flight"])
    assert.strictEqual(
      stderr,
      `dlock: Found no key that starts with "orders/" with --kind flight in database 0 at ${
        new URL(server.url).host
      } ` +
        `under the prefix "dlock". ${listsOnly}\n`
    )
  })

  it("`dlock ls --json` prints durations in milliseconds, and no owner tokens", async () => {
    const { stdout } = await runCli(server.url, ["ls", "orders/1", "--json"])
    const { holders: [{ fencingToken, heldForMillis, remainingMillis, ...holder }], lastFencingToken, ...lock } = JSON
      .parse(
        stdout
      )
    assert.deepStrictEqual(lock, { key: "orders/1", kind: "lock", permits: 1, used: 1, waiting: 1 })
    assert.deepStrictEqual(holder, { lockDelayMillis: 0, isKept: false, metadata: "web-1", permits: 1, of: 1 })
    assert.strictEqual(fencingToken, lastFencingToken)
    assert.isAbove(heldForMillis, 0)
    assert.isAbove(remainingMillis, 30_000)
  })

  it("`dlock ls` needs at most 60 MB more for 100,000 locks than for none", async () => {
    const journal = makeJournal()
    const hook = `${journal.file}.cjs`
    fs.writeFileSync(
      hook,
      `process.on("exit", () => require("fs").appendFileSync(${
        JSON.stringify(journal.file)
      }, process.resourceUsage().maxRSS + "\\n"))`
    )
    const copies = `
      for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
        for _, key in ipairs(KEYS) do redis.call("COPY", key, (key:gsub("^dlock(.*){.*}", "many%1{orders/" .. i .. "}"))) end
      end`
    const keys = (await admin.keys("dlock:lock:{orders/1}*")).filter((key) => !key.endsWith("}:"))
    for (let i = 0; i < 100_000; i += 5000) await admin.eval(copies, keys.length, ...keys, i, i + 4999)
    const env = { NODE_OPTIONS: `--require ${hook}` }
    const none = await runCli(server.url, ["ls", "--prefix", "none"], { env })
    const many = await runCli(server.url, ["ls", "--prefix", "many"], { env })
    await admin.eval(`for _, key in ipairs(redis.call("KEYS", "many:*")) do redis.call("DEL", key) end`, 0)
    assert.deepStrictEqual([lines(none.stdout).length, lines(many.stdout).length], [1, 100_001])
    const [before, after] = journal.lines().map(Number)
    assert.isBelow((after! - before!) / 1024, 60)
  }, 120_000)
})

describe("dlock inspect", () => {
  it("`dlock inspect` shows a key as whichever kind it is used as, and reports an unused key as free", async () => {
    const { stdout } = await runCli(server.url, ["inspect", "orders/1"])
    assert.match(
      stdout,
      /^lock "orders\/1": 1 holder, 1 waiting\n {2}since [\dms ]+, [\dms ]+ left, fencing token \d+, web-1\n$/
    )
    assert.match((await runCli(server.url, ["inspect", "visits"])).stdout, /^flight "visits": 1 holder, 0 waiting\n/)
    assert.strictEqual((await runCli(server.url, ["inspect", "free"])).stdout, "lock \"free\": free, 0 waiting\n")
  })
})

describe("dlock release", () => {
  it("`dlock release` says that it has ended a hold or a ticket", async () => {
    await locks.runPromise(Dlock.singleton("hold", Effect.void, { wait: 0, hold: "1 hour" }))
    await locks.runPromise(
      Effect.scoped(Effect.flatMap(Dlock.once("ticket", { ttl: "1 hour" }), (lock) => lock.handOver))
    )
    for (const key of ["hold", "ticket"]) {
      const { code, stdout } = await runCli(server.url, ["release", key])
      assert.deepStrictEqual([code, stdout], [0, `Ended 1 reservation of "${key}" (a hold or a ticket).\n`])
      assert.strictEqual((await locks.runPromise(Dlock.inspect(key))).used, 0)
    }
  })

  it("`dlock release` asks the holder to stop, or revokes its lock with --force", async () => {
    for (const flags of [[], ["--force"]]) {
      const holder = locks.runPromise(Effect.flip(Dlock.withLock(Effect.never, "released")))
      await waitFor(async () => (await locks.runPromise(Dlock.inspect("released"))).used === 1)
      const { stdout } = await runCli(server.url, ["release", "released", ...flags])
      assert.match(stdout, flags.length === 0 ? /^Asked 1 holder of "released" to stop\.\n/ : /^Took .* 1 holder\.\n$/)
      assert.strictEqual((await holder)._tag, "LockLostError")
    }
    const { code, stdout } = await runCli(server.url, ["release", "released", "--json"])
    assert.deepStrictEqual([code, JSON.parse(stdout)], [0, { key: "released", force: false, holders: 0 }])
  })
})

describe("dlock release --token", () => {
  it("`dlock release --token` stops one holder of a semaphore, and no other", async () => {
    const key = "videos"
    const encode = Effect.flatMap(
      Dlock.semaphore(key, { permits: 2 }),
      (encoders) => encoders.withPermits(1)(Effect.never)
    )
    const holders = await locks.runPromise(Effect.sync(() => [0, 1].map(() => locks.runFork(encode))))
    const inspect = () => locks.runPromise(Dlock.inspect(key, "semaphore"))
    await waitFor(async () => (await inspect()).used === 2)
    const [oldest, other] = (await inspect()).holders
    const { stdout } = await runCli(server.url, ["release", key, "--token", String(oldest?.fencingToken)])
    assert.match(stdout, /^Asked 1 holder of "videos" to stop\.\n/)
    assert.deepStrictEqual(stdout.match(/--force.*/g), [`--force --token ${oldest?.fencingToken}`])
    await waitFor(async () => (await inspect()).used === 1)
    assert.strictEqual((await inspect()).holders[0]?.fencingToken, other?.fencingToken)
    await locks.runPromise(Fiber.interruptAll(holders))
  })
})

describe("dlock top", () => {
  it("`dlock top` prints one table, longest held first, when the output is not a terminal", async () => {
    // Each age is read by its own command, so the order is reliable only if the ages are far apart.
    await waitFor(async () => {
      const { leader } = await locks.runPromise(Dlock.inspect("visits", "flight"))
      return Duration.toMillis(leader!.runningFor) > 2_000
    })
    const { code, stdout } = await locks.runPromise(
      Dlock.withLock(Effect.promise(() => runCli(server.url, ["top"])), "a new one")
    )
    assert.strictEqual(code, 0)
    const [header, ...rows] = lines(stdout)
    assert.match(header!, /^KIND /)
    assert.match(rows.pop()!, /^lock .* a new one$/)
    assert.sameMembers(rows.map((row) => row.split(" ")[0]), ["lock", "lock", "semaphore", "flight"])
  })

  it("`dlock top` updates live in a terminal, survives a restart of Redis, and quits on q", async (context) => {
    needsLinux(context, "the options of `script`")
    const own = await startRedis()
    onTestFinished(() => own.stop())
    const command = `stty cols 90 rows 12; exec "${process.execPath}" "${inject("cli")}" top`
    const terminal = spawn("script", ["-qefc", command, "/dev/null"], { env: { ...process.env, REDIS_URL: own.url } })
    killOnExit(terminal)
    let printed = ""
    terminal.stdout.on("data", (text: Buffer) => {
      printed += text.toString()
    })
    /** Waits until the latest frame shows the words. Each frame begins in the upper left corner. */
    const shows = (words: RegExp) =>
      waitFor(
        () => printed.split("\x1b[H").at(-1) ?? "",
        undefined,
        (frame) => words.test(frame) && frame.endsWith("\x1b[?2026l")
      )
    await shows(/0 held, 0 waiting/)
    const service = ManagedRuntime.make(Dlock.layerRedis({ url: own.url }))
    onTestFinished(() => service.dispose())
    const holding = await service.runPromise(Effect.forkDetach(Dlock.withLock(Effect.never, "followed")))
    await shows(/1 held[^]*followed/)
    terminal.stdin.write("/other\r")
    await shows(/filter: other {3}(?![^]*followed)/)
    terminal.stdin.write("/\r")
    await shows(/1 held[^]*followed/)
    await own.kill()
    await shows(/cannot connect[^]*followed/)
    await own.restart()
    await shows(/held, \d+ waiting[^]*grants no new locks for another \d+s/)
    terminal.stdin.write("q")
    const code = await new Promise((resolve) => terminal.once("close", resolve))
    assert.strictEqual(code, 0)
    assert.isTrue(printed.endsWith("\x1b[?25h\x1b[?1049l"))
    void holding
  }, 60_000)
})

/** Starts a server with a copy of the keys, which no other client uses. */
const startCopy = async (): Promise<RedisServer> => {
  const copy = await startRedis()
  onTestFinished(() => copy.stop())
  const target = new Redis(copy.url)
  for (const key of await admin.keys("*")) {
    const value = await admin.dumpBuffer(key)
    if (value !== null) await target.restore(key, 0, value)
  }
  target.disconnect()
  return copy
}

describe("the read-only user of docs/cli.md", () => {
  it("The read-only user can inspect everything, needs each of its permissions, and can change nothing", async () => {
    const rules = viewerRules("secret")
    const copy = await startCopy()
    const { url } = copy
    await Effect.runPromise(dueTick(copy, "visits"))
    const owner = new Redis(url)
    onTestFinished(() => owner.disconnect())
    // The copied note names the original server, so the copy would be in a grace period.
    await owner.del("dlock:server")
    await owner.call("ACL", "SETUSER", "viewer", ...rules)
    const viewer = url.replace("//", "//viewer:secret@")
    const { counts } = await countCommands(owner, async () => {
      for (const command of [["ls"], ["cron"], ["top"], ["inspect", "orders/1"], ["inspect", "visits"]]) {
        const { code, stderr, stdout } = await runCli(viewer, command)
        assert.deepStrictEqual([code, stderr], [0, ""])
        assert.match(stdout, /orders\/1|visits/)
      }
      assert.match(await startCli(viewer, ["board"]).printed, /http:/)
    })
    // A read-only user does not need to subscribe.
    assert.deepStrictEqual((await refusedBy(owner)).filter((entry) => !entry.includes(`"subscribe"`)), [])
    const unasked = ["auth", "hello", "client", "client|setinfo", "subscribe"]
    const allowed = rules.flatMap((rule) => /^\+(.+)/.exec(rule)?.[1] ?? [])
    assert.sameMembers(allowed, Object.keys(counts).filter((command) => !unasked.includes(command)))
    const categories = await Promise.all(["write", "dangerous"].map((name) => owner.call("ACL", "CAT", name)))
    assert.deepStrictEqual(allowed.filter((command) => categories.flat().includes(command)), ["info"])
    const { code, stderr } = await runCli(viewer, ["release", "orders/1", "--force"])
    assert.strictEqual(code, 69)
    assert.match(stderr, /permissions of that user/)
    assert.strictEqual(JSON.parse((await runCli(url, ["inspect", "orders/1", "--json"])).stdout).used, 1)
  })
})
