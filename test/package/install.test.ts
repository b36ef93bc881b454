/** Installs the packages with npm and pnpm, and uses them as their users do. `package.test.ts` reads their content. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import { createServer } from "node:net"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import { vi } from "vitest"
import { isFree, untilWaiting } from "../support/processes.js"
import type { RedisServer } from "../support/redisServer.js"
import { startRedis } from "../support/redisServer.js"
import { spawnWorker } from "../support/workers.js"
import type { Edition } from "./consumers.js"
import { bin, editions, evaluate, failure, project, root, run, workspace } from "./consumers.js"
import { publish } from "./contents.js"
import type { Installed } from "./installed.js"
import { install, npm, pack, pnpm, readmePrograms } from "./installed.js"
import { effect, locked, pinned } from "./versions.js"

const modules = fs.readdirSync(path.join(root, "src")).flatMap((file) => /^([A-Z]\w*)\.ts$/.exec(file)?.[1] ?? [])

// One program, read as an ES module in consumer.ts and as CommonJS in consumer.cts.
const program = `
import { Dlock, DlockError } from "effect-dlock"
import * as Subpath from "effect-dlock/Dlock"
import * as Effect from "effect/Effect"

// @ts-expect-error the types are there: a key is no number
Dlock.once(1)
// @ts-expect-error and what is internal has none
type Store = typeof import("effect-dlock/internal/store")

type Failure = DlockError.LockAcquisitionError | DlockError.LockLostError | DlockError.BackendError | DlockError.InvalidKeyError

const key: Effect.Effect<string, Failure> =
  Effect.scoped(Dlock.once("k")).pipe(Effect.map((lock) => lock.key), Effect.provide(Dlock.layerMemory))

Effect.runPromise(key).then((key) => console.log(key, Dlock.once === Subpath.once, typeof DlockError.LockLostError))
`

// Uses nearly every script.
const onRedis = `
const inTurn = Effect.all([Dlock.withLock(Effect.sleep(50), "k"), Dlock.withLock(Effect.void, "k")], { concurrency: 2 })

const program = Effect.gen(function*() {
  yield* inTurn
  const lock = yield* Dlock.lock("k", { ttl: "6 seconds" })
  yield* Effect.sleep(2_500)
  yield* lock.check
  const { holders } = yield* Dlock.inspect("k")
  const shared = Dlock.fanout("f", Effect.delay(Effect.succeed("answer"), 50))
  const answers = yield* Effect.all([shared, shared], { concurrency: 2 })
  yield* lock.release
  const asked = yield* Dlock.lock("asked")
  // Once it has been guarded, its loss does not interrupt the scope.
  yield* asked.guard(Effect.void)
  const released = yield* Dlock.askRelease("asked")
  yield* Effect.andThen(Effect.flip(asked.lost), Effect.ignore(asked.release))
  console.log(holders.length, released, ...answers)
}).pipe(Effect.scoped, Effect.provide(Dlock.layerRedis({ url: process.argv[1] })))

Effect.runPromise(program)
`

/** The texts that the program logs, each up to its first interpolation. */
const logged = (block: string): ReadonlyArray<string> =>
  [...block.matchAll(/(?:Effect|console)\.log\(["`]([^"`$]+)/g)].map(([, words]) => words!)

let consumers: ReadonlyMap<Edition, Installed>
let server: RedisServer

beforeAll(async () => {
  server = await startRedis()
  const readme = Object.fromEntries(readmePrograms(server.url).map((text, i) => [`readme${i}.ts`, text]))
  const programs = { "consumer.ts": program, "consumer.cts": program, ...readme }
  consumers = new Map(
    await Promise.all(editions.map(async (edition) => [edition, await install(edition, programs)] as const))
  )
})

afterAll(async () => {
  await server.stop()
  fs.rmSync(workspace, { recursive: true, force: true })
})

/** Lets README's cron job tick every second, and shuts it down once it has printed something. */
const withOneTick = (block: string): string =>
  `${block.replace("0 3 * * *", "* * * * * *")}
const { log } = console
console.log = (...words) => (log(...words), console.log = log, setTimeout(shutDown))`

/** Runs each of README's programs in a project. Its key is taken at first, so it must give up or show up in the queue. */
const runReadme = (folder: string): Promise<void> =>
  Effect.gen(function*() {
    const dlock = yield* Dlock.Dlock
    const key = "customer:42"
    const blocks = readmePrograms(server.url)
    assert.isNotEmpty(blocks)
    for (const block of blocks) {
      const source = block.includes("locks.cron(") ? withOneTick(block) : block
      fs.writeFileSync(path.join(folder, "charge.mts"), source)
      const lock = yield* Dlock.lock(key)
      const program = Effect.promise(() => run(folder, process.execPath, "charge.mts"))
      if (block.includes("Dlock.once")) {
        assert.include(yield* program, "another process is charging")
        yield* lock.release
      }
      const releasing = Effect.andThen(untilWaiting(dlock, key, block.includes("withLock") ? 1 : 0), lock.release)
      const [printed] = yield* Effect.all([program, releasing], { concurrency: 2 })
      assert.isNotEmpty(logged(block))
      for (const words of logged(block)) assert.include(printed, words)
      assert.isTrue(yield* isFree(dlock, key))
    }
  }).pipe(Effect.scoped, Effect.provide(Dlock.layerRedis({ url: server.url })), Effect.runPromise)

const freePort = () =>
  new Promise<number>((resolve) => {
    const server = createServer().listen(0, "127.0.0.1", () => {
      const { port } = server.address() as AddressInfo
      server.close(() => resolve(port))
    })
  })

const suite = (edition: Edition): void => {
  const { attw, http, major, other, tag } = edition
  const built = `needs-effect-${major}`
  let made: Installed
  let consumer: string

  beforeAll(() => {
    made = consumers.get(edition)!
    consumer = made.npm
  })

  it("The types of every public module resolve the same way as its code", async () => {
    // attw does not expand "./*" by itself.
    const entries = modules.map((name) => `./${name}`)
    await run(consumer, bin("attw"), made.tarball, "--profile", attw, "--include-entrypoints", ...entries)
  })

  it("Every declaration compiles, and the package acquires a lock as an ES module and as CommonJS", async () => {
    assert.strictEqual(made.compileErrors, "")
    assert.include(fs.readFileSync(path.join(consumer, "consumer.cjs"), "utf8"), `require("effect-dlock")`)
    assert.strictEqual(await run(consumer, process.execPath, "consumer.js"), "k true function\n")
    assert.strictEqual(await run(consumer, process.execPath, "consumer.cjs"), "k true function\n")
  })

  for (const manager of ["npm", "pnpm"] as const) {
    it(`README's programs take their lock when ${manager} installs it with Effect ${major}`, async () => {
      const folder = made[manager]
      const effect = JSON.parse(fs.readFileSync(path.join(folder, "node_modules/effect/package.json"), "utf8"))
      assert.match(effect.version, new RegExp(`^${major}\\.`))
      await runReadme(folder)
    })
  }

  it("npm, pnpm and the import each explain the problem when the wrong major of Effect is installed", async () => {
    const peer = `^${major}.`
    assert.include(made.refusal, "ERESOLVE")
    assert.include(made.refusal, `peer effect@"${peer}`)
    assert.include(made.warning, "peer dependency has issues: effect")
    assert.match(
      await failure(run(made.wrong[1]!, bin("pnpm"), "peers", "check", "--no-color")),
      new RegExp(`unmet peer effect\\s+Installed: ${other}\\.[^]*\\^${major}\\.\\S*\\s+effect-dlock@${major}\\.`)
    )
    const names = ["effect-dlock", ...modules.map((name) => `effect-dlock/${name}`)]
    for (const folder of made.wrong) {
      for (const type of ["module", "commonjs"] as const) {
        const load = type === "module" ? "import" : "require"
        const words = await evaluate(
          folder,
          type,
          `(async () => {
            for (const name of ${JSON.stringify(names)}) {
              try { await ${load}(name); console.log("worked\\n") } catch (error) { console.log(error.stack + "\\n") }
            }
          })()`
        )
        const told = words.trim().split("\n\n")
        assert.strictEqual(told.length, names.length)
        // An ES module shows the path of the file that needs what is not there.
        const clear = new RegExp(`/effect-dlock/${built}/|effect-dlock ${major} is for Effect ${major}`)
        for (const one of told) assert.match(one, clear)
      }
    }
  })

  it("The package runs its scripts on Redis", async () => {
    const imports = {
      module: `import { Dlock } from "effect-dlock"; import * as Effect from "effect/Effect"`,
      commonjs: `const { Dlock } = require("effect-dlock"); const { Effect } = require("effect")`
    }
    for (const type of ["module", "commonjs"] as const) {
      const printed = await evaluate(consumer, type, imports[type] + onRedis, server.url)
      assert.strictEqual(printed, "1 1 answer answer\n")
    }
  })

  it("Every public function of the package works, and so does a program written for the released version", async () => {
    for (const file of ["released.mjs", "smoke.mjs"]) {
      fs.copyFileSync(path.join(root, "test/package", file), path.join(consumer, file))
    }
    const printed = await run(consumer, process.execPath, "smoke.mjs", server.url, http)
    assert.match(printed, /\d\d public names\n$/)
  })

  it("The package is published with its own dist-tag", async () => {
    const folder = path.join(consumer, "node_modules", "effect-dlock")
    const { version } = JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8"))
    assert.deepStrictEqual(await publish(folder), { [tag]: version })
  })

  it("The package includes the command line", async () => {
    for (const name of ["dlock", "effect-dlock"]) {
      assert.match(await run(consumer, path.join("node_modules/.bin", name), "--version"), new RegExp(`v${major}\\.`))
    }
  })
}

for (const edition of editions) describe(`the package for Effect ${edition.major}`, () => suite(edition))

it("the service of docs/web-servers.md runs on the package and the real @effect/platform-node", async () => {
  const folder = project("service")
  const platform = ["node", "node-shared"].map((name) =>
    locked(`@effect/platform-${name}`, "test/system/clients/packages")
  )
  await pnpm(folder, await pack("./dist/effect4"), effect[4], locked("ioredis"), ...platform)
  for (const file of ["shop.ts", "server.ts"]) {
    fs.copyFileSync(path.join(folder, "node_modules/effect-dlock/examples", file), path.join(folder, file))
  }
  // `spawnWorker` would start a TypeScript file with tsx.
  fs.writeFileSync(path.join(folder, "main.js"), `import "./server.ts"`)
  const port = await freePort()
  const { kill, output } = spawnWorker(path.join(folder, "main.js"), {
    env: { PORT: String(port), REDIS_URL: server.url }
  })
  await vi.waitFor(() => assert.include(output(), "Listening"), { timeout: 300_000 })
  const charged = await fetch(`http://127.0.0.1:${port}/customers/42/charge`, { method: "POST" })
  assert.deepStrictEqual(await charged.json(), { charged: "42" })
  const metrics = await fetch(`http://127.0.0.1:${port}/metrics`)
  assert.include(await metrics.text(), "dlock_acquire_total{kind=\"lock\",outcome=\"Acquired\"} 1")
  assert.deepStrictEqual(await kill("SIGTERM"), { code: 130, signal: null })
})

it("the command line is installed alone, without any other package", async () => {
  const folder = project("cli")
  await npm(folder, await pack("./dist/cli"))
  assert.deepStrictEqual(
    fs.readdirSync(path.join(folder, "node_modules")).filter((name) => !name.startsWith(".")),
    ["effect-dlock-cli"]
  )
  const command = ["run", "k", "--url", server.url, "--", "sh", "-c", "echo $DLOCK_KEY"]
  assert.strictEqual(await run(folder, "node_modules/.bin/dlock", ...command), "k\n")
})

// npm packs the clone after its build, with the package.json of the root.
it("A package that is installed from git runs README's programs", async () => {
  const folder = project("git")
  await pnpm(folder, await pack("."), effect[4], locked("ioredis"))
  await runReadme(folder)
  assert.match(await run(folder, "node_modules/.bin/dlock", "--version"), /v4\./)
})

it("npm 12 installs from git only with README's options, and runs the `prepare` script", async () => {
  const [tools, repository, folder] = [project("npm-12"), project("repository"), project("by-npm-12")]
  await npm(tools, pinned("npm", "12.2.3"))
  // A stand-in, because a clone of the library would install all of its tools.
  const manifest = { name: "stand-in", version: "1.0.0", scripts: { prepare: "echo > built.js" } }
  fs.writeFileSync(path.join(repository, "package.json"), JSON.stringify(manifest))
  const author = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
  for (const args of [["init"], ["add", "."], [...author, "commit", "-m", "Add"]]) await run(repository, "git", ...args)
  const installWith = (...options: ReadonlyArray<string>) =>
    run(
      folder,
      path.join(tools, "node_modules/.bin/npm"),
      "install",
      "--no-audit",
      ...options,
      `git+file://${repository}`
    )

  assert.include(await failure(installWith()), "EALLOWGIT")
  const [, options = ""] = /npm install (.*) git\+/.exec(fs.readFileSync(path.join(root, "README.md"), "utf8")) ?? []
  await installWith(...options.split(" "))
  assert.isTrue(fs.existsSync(path.join(folder, "node_modules/stand-in/built.js")))
})
