/** `dlock run` on pipes that it shares with other programs, and on pipes that are full or closed. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import { execFileSync, spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import * as fs from "node:fs"
import { inject, onTestFinished } from "vitest"
import { isAlive, killOnExit } from "../../support/children.js"
import { needsLinux, redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { makeJournal, startCli, watchdogOf } from "./support.js"

const url = redisUrl()
/** Makes `dlock` print a warning before it asks for the lock. */
const oddUrl = `${url}?odd=1`

const { O_NONBLOCK, O_RDONLY, O_RDWR, O_WRONLY } = fs.constants

const inspect = (key: string) => Effect.runPromise(Effect.provide(Dlock.inspect(key), Dlock.layerRedis({ url })))

const isNonBlocking = (fdinfo: string): boolean => (parseInt(/flags:\s*(\d+)/.exec(fdinfo)![1]!, 8) & O_NONBLOCK) !== 0

/** Repeats a read or a write until it would block. */
const untilBlocked = (step: () => void): void =>
  assert.throws(() => {
    for (;;) step()
  }, /EAGAIN/)

/** A real pipe, because Node connects its children with sockets. `shared` is the end that `dlock` gets. */
const makePipe = () => {
  const file = `${makeJournal().file}.pipe`
  execFileSync("mkfifo", [file])
  const own = fs.openSync(file, O_RDWR | O_NONBLOCK)
  const ends = { input: fs.openSync(file, O_RDONLY), shared: fs.openSync(file, O_WRONLY) }
  const open = new Set([own, ends.input, ends.shared])
  const close = (fd: number) => void (open.delete(fd) && fs.closeSync(fd))
  onTestFinished(() => open.forEach(close))
  let text = ""
  return {
    ...ends,
    fill: () => untilBlocked(() => fs.writeSync(own, Buffer.alloc(4096))),
    closeReaders: () => [own, ends.input].forEach(close),
    /** All text so far, without the filling. */
    read: () => {
      const buffer = Buffer.alloc(65536)
      untilBlocked(() => void (text += buffer.toString("utf8", 0, fs.readSync(own, buffer)).replaceAll("\0", "")))
      return text
    },
    nonBlockingEnds: () =>
      Object.entries(ends)
        .filter(([, fd]) => isNonBlocking(fs.readFileSync(`/proc/self/fdinfo/${fd}`, "utf8")))
        .map(([name]) => name)
  }
}

interface Ends {
  readonly input: number | "ignore"
  readonly shared: number
}

/** Starts `dlock` with all three streams on the pipe. Node runs the code in `preload` first. */
const startOn = (pipe: Ends, args: ReadonlyArray<string>, { preload = "", redis = oddUrl } = {}) => {
  const script = `${makeJournal().file}.cjs`
  fs.writeFileSync(script, preload)
  const child = spawn(process.execPath, ["--require", script, inject("cli"), ...args], {
    env: { PATH: process.env["PATH"], REDIS_URL: redis },
    stdio: [pipe.input, pipe.shared, pipe.shared]
  })
  killOnExit(child)
  onTestFinished(() => void (isAlive(child) && child.kill("SIGKILL")))
  const ended = new Promise((resolve) => void child.once("exit", (code, signal) => resolve(code ?? signal)))
  return { child, ended }
}

/** A command that runs until `finish` is called, and then exits with 7. */
const makeJob = () => {
  const { file, lines } = makeJournal()
  return {
    command: ["sh", "-c", `echo started >> "$0"; while [ -s "$0" ]; do sleep 0.05; done; exit 7`, file],
    started: () => waitFor(() => lines().length > 0),
    finish: () => fs.truncateSync(file)
  }
}

/** Longer than a lease of two seconds. No state marks that time, because the point is that nothing happens. */
const outlastLease = () => new Promise((resolve) => setTimeout(resolve, 2500))

describe("a pipe that other programs use too", () => {
  it.for(
    [
      ["first", (key: string) => ["run", key]],
      ["after a flag", (key: string) => ["--url", oddUrl, "run", "--ttl", "1m", key]]
    ] as const
  )(
    "It stays blocking while `dlock` warns, waits and runs its command, with `run` %s",
    async ([, argsFor], context) => {
      needsLinux(context, "/proc")
      const [key, pipe, job] = [randomUUID(), makePipe(), makeJob()]
      const holder = startCli(url, ["run", key, "--", "sh", "-c", "echo held; exec sleep 60"])
      await holder.printed
      const { child, ended } = startOn(pipe, [...argsFor(key), "--", ...job.command])
      await waitFor(async () => (await inspect(key)).waiting === 1)
      await waitFor(() => pipe.read().includes("dlock: warning"))
      assert.deepStrictEqual(pipe.nonBlockingEnds(), [])
      const watchdog = watchdogOf({ pid: child.pid! })
      for (const fd of [0, 1, 2]) assert.notMatch(fs.readlinkSync(`/proc/${watchdog}/fd/${fd}`), /\.pipe$/)
      holder.kill("SIGTERM")
      await job.started()
      assert.deepStrictEqual(pipe.nonBlockingEnds(), [])
      job.finish()
      assert.strictEqual(await ended, 7)
    }
  )

  it.for(
    [
      ["help", ["run", "--help"], 0, /^DESCRIPTION[^]*out\.mp4\n$/],
      ["a usage error", ["run", "key"], 2, /^dlock: .* Try: .*\n$/],
      ["the end of a command", ["run", randomUUID(), "--", "echo", "ran"], 0, /^ran\n$/]
    ] as const
  )("It is still blocking after %s", async ([, args, code, text], context) => {
    needsLinux(context, "/proc")
    const [pipe, { file, lines }] = [makePipe(), makeJournal()]
    // Node restores the flags as it exits, so they are read just before.
    const preload = `const fs = require("node:fs")
      process.on("exit", () => [0, 1, 2].forEach((fd) =>
        fs.appendFileSync(${JSON.stringify(file)}, fs.readFileSync("/proc/self/fdinfo/" + fd))))`
    assert.strictEqual(await startOn(pipe, args, { preload, redis: url }).ended, code)
    assert.match(pipe.read(), text)
    const flags = lines().filter((line) => line.startsWith("flags:"))
    assert.deepStrictEqual(flags.map(isNonBlocking), [false, false, false])
  })

  it("`npx` makes it non-blocking before it starts any command, as docs/cli.md warns", async (context) => {
    needsLinux(context, "/proc")
    const [pipe, { file, lines }] = [makePipe(), makeJournal()]
    fs.writeFileSync(
      `${file}.cjs`,
      `const fs = require("node:fs")
      require("node:diagnostics_channel").subscribe("child_process", () =>
        fs.writeFileSync(${JSON.stringify(file)}, fs.readFileSync("/proc/self/fdinfo/1")))`
    )
    const child = spawn("npx", ["--offline", "--call", "true"], {
      env: { PATH: process.env["PATH"], NODE_OPTIONS: `--require ${JSON.stringify(`${file}.cjs`)}` },
      stdio: ["ignore", pipe.shared, pipe.shared]
    })
    assert.deepStrictEqual(await once(child, "exit"), [0, null])
    assert.isTrue(isNonBlocking(lines().join("\n")))
  })
})

describe("a pipe that nobody reads", () => {
  it.for([
    ["blocking", ""],
    ["non-blocking", "process.stdout"]
  ])("A full %s pipe stops no renewal, and gets the warning before `dlock` exits", async ([, preload], context) => {
    needsLinux(context, "`mkfifo`")
    const [key, pipe, job] = [randomUUID(), makePipe(), makeJob()]
    pipe.fill()
    const { ended } = startOn(pipe, ["run", key, "--ttl", "2s", "--", ...job.command], { preload })
    await job.started()
    await outlastLease()
    assert.lengthOf((await inspect(key)).holders, 1)
    job.finish()
    await waitFor(async () => (await inspect(key)).holders.length === 0)
    await waitFor(() => /^dlock: warning: .*\n$/.test(pipe.read()))
    assert.strictEqual(await ended, 7)
  })

  it("A closed pipe stops no renewal, and does not change the exit code", async (context) => {
    needsLinux(context, "`mkfifo`")
    const [key, pipe, job] = [randomUUID(), makePipe(), makeJob()]
    pipe.closeReaders()
    const { ended } = startOn({ ...pipe, input: "ignore" }, ["run", key, "--ttl", "2s", "--", ...job.command])
    await job.started()
    await outlastLease()
    assert.lengthOf((await inspect(key)).holders, 1)
    job.finish()
    assert.strictEqual(await ended, 7)
  })

  it("SIGTERM ends a `dlock run` whose warning waits for a full pipe", async (context) => {
    needsLinux(context, "`mkfifo`")
    const [key, pipe] = [randomUUID(), makePipe()]
    const holder = startCli(url, ["run", key, "--", "sh", "-c", "echo held; exec sleep 60"])
    await holder.printed
    pipe.fill()
    const { child, ended } = startOn(pipe, ["run", key, "--", "true"])
    await waitFor(async () => (await inspect(key)).waiting === 1)
    child.kill("SIGTERM")
    assert.strictEqual(await ended, "SIGTERM")
    assert.strictEqual((await inspect(key)).waiting, 0)
  })
})
