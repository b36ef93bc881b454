/** `dlock run` under faults: one holder's command ends before the next holder's command begins. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as fs from "node:fs"
import { inject, onTestFinished } from "vitest"
import { freezeProcess, thawProcess } from "../../support/children.js"
import { needsLinux } from "../../support/needs.js"
import { startProxy } from "../../support/proxy.js"
import type { RedisServer } from "../../support/redisServer.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import type { Journal } from "./support.js"
import { makeJournal, startCli, stubbornWriter, watchdogOf } from "./support.js"

const ttlMillis = 2000
const ttl = ["--ttl", `${ttlMillis}ms`]

let server: RedisServer
let locks: ManagedRuntime.ManagedRuntime<Dlock.Dlock, Dlock.BackendError>

beforeAll(async () => {
  server = await startRedis()
  locks = ManagedRuntime.make(Dlock.layerRedis({ url: server.url }))
})

afterAll(async () => {
  await locks.dispose()
  await server.stop()
})

/** Writes from the moment of its grant. A command would take a while to start. */
const writeWhenGranted = (key: string, { file }: Journal) =>
  Effect.gen(function*() {
    const { fencingToken } = yield* Dlock.lock(key)
    const write = Effect.sync(() => fs.appendFileSync(file, `${fencingToken}\n`))
    yield* Effect.repeat(Effect.andThen(write, Effect.sleep("5 millis")), { times: 100 })
  }).pipe(Effect.scoped)

/** The first holder writes while the second waits. The fault that follows must let the second one in. */
const twoHolders = async (key: string, urlOfFirst = server.url, file = inject("cli")) => {
  const journal = makeJournal()
  const first = startCli(urlOfFirst, ["run", key, ...ttl, "--", ...stubbornWriter(journal)], { file })
  const firstToken = await waitFor(() => journal.lines()[0])
  const secondHasWritten = locks.runPromise(writeWhenGranted(key, journal))
  await waitFor(async () => (await locks.runPromise(Dlock.inspect(key))).waiting === 1)
  return { journal, first, firstToken, secondHasWritten }
}

/** Asserts that the first holder has not written since the second one began. */
const judge = async ({ firstToken, journal, secondHasWritten }: Awaited<ReturnType<typeof twoHolders>>) => {
  await secondHasWritten
  const tokens = journal.lines()
  const change = tokens.findIndex((token) => token !== firstToken)
  assert.isAbove(change, 0)
  assert.deepStrictEqual([...new Set(tokens.slice(change))], [tokens[change]])
  assert.isAbove(Number(tokens[change]), Number(firstToken))
}

describe("a command that ignores SIGTERM never overlaps with the next holder", () => {
  it("G7: A command stops before the next holder starts when `dlock run` is frozen past the ttl", async () => {
    const holders = await twoHolders("frozen")
    freezeProcess(holders.first.pid)
    await judge(holders)
    thawProcess(holders.first.pid)
    assert.strictEqual((await holders.first.ended).code, 76)
  })

  it("G7: A command stops before the next holder starts when the connection is silent", async () => {
    const proxy = await startProxy(server.port)
    const holders = await twoHolders("silent", proxy.url)
    proxy.stall()
    await judge(holders)
    const { code, stderr } = await holders.first.ended
    assert.strictEqual(code, 76)
    assert.match(stderr, /^dlock: The lock on "silent" was lost while .* not renewed in time \(--ttl is \d+s\)\.\n$/)
    await proxy.close()
  })

  it("G7: A command stops before the next holder starts when Redis freezes until the lease expires", async () => {
    const holders = await twoHolders("redis")
    const { holders: [holder] } = await locks.runPromise(Dlock.inspect("redis"))
    server.freeze()
    await new Promise((resolve) => setTimeout(resolve, Duration.toMillis(holder!.remaining)))
    server.thaw()
    await judge(holders)
    assert.strictEqual((await holders.first.ended).code, 76)
  })

  it("G7: A command stops before the next holder starts when Redis is silent and the watchdog frozen", async (context) => {
    needsLinux(context, "/proc")
    const proxy = await startProxy(server.port)
    const holders = await twoHolders("both", proxy.url)
    const watchdog = watchdogOf(holders.first)
    freezeProcess(watchdog)
    onTestFinished(() => thawProcess(watchdog))
    proxy.stall()
    await judge(holders)
    thawProcess(watchdog)
    assert.strictEqual((await holders.first.ended).code, 76)
    await proxy.close()
  })

  it("G7: A command stops before the next holder starts when `dlock run` is killed", async () => {
    const holders = await twoHolders("killed")
    holders.first.kill("SIGKILL")
    await judge(holders)
  })

  it("G7: That also holds when all processes with the name `node` or `dlock` are killed", async (context) => {
    needsLinux(context, "/proc")
    const holders = await twoHolders("by name")
    const isNamed = (pid: number) =>
      ["comm", "cmdline"].some((file) => /node|dlock/.test(fs.readFileSync(`/proc/${pid}/${file}`, "utf8")))
    const named = [watchdogOf(holders.first), holders.first.pid].filter(isNamed)
    assert.deepStrictEqual(named, [holders.first.pid])
    holders.first.kill("SIGKILL")
    await judge(holders)
  })

  it("G7: The watchdog has its own name also on a runtime that ignores `process.title`, like Bun", async (context) => {
    needsLinux(context, "/proc")
    const file = inject("cli").replace(/cjs$/, "untitled.cjs")
    const runtime =
      `globalThis.process = new Proxy(process, { set: (own, name, value) => name === "title" || Reflect.set(own, name, value), get: (own, name) => own[name] });`
    fs.writeFileSync(file, runtime + fs.readFileSync(inject("cli"), "utf8").replace(/^#!.*/, ""))
    const holders = await twoHolders("untitled", server.url, file)
    assert.strictEqual(fs.readFileSync(`/proc/${watchdogOf(holders.first)}/comm`, "utf8"), "lock --watchdog\n")
    holders.first.kill("SIGKILL")
    await judge(holders)
  })

  it("G7: That also holds when SIGALRM to the whole service ends `dlock run`", async (context) => {
    needsLinux(context, "/proc")
    const holders = await twoHolders("alarm")
    for (const pid of [watchdogOf(holders.first), holders.first.pid]) process.kill(pid, "SIGALRM")
    await judge(holders)
  })

  it.each(["bun", "deno"])("G7: That also holds with the clock of %s, which begins with each process", async (name) => {
    // `dlock run` seems to have taken five seconds to start its watchdog.
    const runtime = `process.versions.${name} = "1"
      process.hrtime.bigint = () => BigInt(Math.round((performance.now() + (process.argv[2] === "run" ? 5e3 : 0)) * 1e6));`
    const file = inject("cli").replace(/cjs$/, `${name}.cjs`)
    fs.writeFileSync(file, runtime + fs.readFileSync(inject("cli"), "utf8").replace(/^#!.*/, ""))
    const holders = await twoHolders(name, server.url, file)
    holders.first.kill("SIGKILL")
    await judge(holders)
  })

  it("G7: A command stops before the next holder starts when the watchdog is killed first", async (context) => {
    needsLinux(context, "/proc")
    const holders = await twoHolders("unwatched")
    process.kill(watchdogOf(holders.first), "SIGKILL")
    await judge(holders)
    const { code, stderr } = await holders.first.ended
    assert.strictEqual(code, 76)
    assert.match(stderr, /^dlock: The watchdog .*\n$/)
  })
})
