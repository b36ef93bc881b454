/** The rolling deploy of docs/migrating.md, with the real redlock and dlock 12, and so on ioredis 4. */
import { afterAll, assert, beforeAll, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import * as path from "node:path"
import ts from "typescript"
import { test } from "../support/faults.js"
import { redis } from "../support/redisServer.js"
import type { Worker } from "../support/workers.js"
import { spawnWorker } from "../support/workers.js"
import { ask, clustered } from "../system/servers/topologies.js"
import { project, root, run, workspace } from "./consumers.js"
import { npm, pack } from "./installed.js"
import { effect } from "./versions.js"

const folder = project("migrating")
const read = (file: string) => fs.readFileSync(path.join(root, file), "utf8")

beforeAll(async () => {
  await npm(folder, "--prefer-offline", "dlock@12.1.1", "ioredis@4.28.5", "redlock@5.0.0-beta.2")
  await run(folder, "sh", "-c", /^npm pkg set .*/m.exec(read("docs/migrating.md"))![0])
  await npm(folder, "--prefer-offline", await pack("./dist/effect4"), effect[4])
  assert.include(await run(folder, "npm", "ls", "ioredis", "--depth=0"), "ioredis@4.28.5")
  const example = ts.transpile(read("examples/bothLocks.ts"), { target: ts.ScriptTarget.ES2022 })
  fs.writeFileSync(path.join(folder, "bothLocks.js"), example)
  fs.writeFileSync(path.join(folder, "worker.js"), read("test/package/migratingWorker.mjs"))
})

afterAll(() => fs.rmSync(workspace, { recursive: true, force: true }))

const twoWorkers = (url: string, nodes?: ReadonlyArray<object>) => {
  const start = Effect.acquireRelease(
    Effect.sync(() => spawnWorker(path.join(folder, "worker.js"), { args: [JSON.stringify({ url, nodes })] })),
    (worker) => Effect.promise(() => worker.kill())
  ).pipe(Effect.tap((worker) => Effect.promise(() => worker.next((message) => message === "ready"))))
  return Effect.all([start, start], { concurrency: 2 })
}

interface Request {
  readonly request: "hold" | "contend" | "share" | "tick" | "transfer"
  readonly key: string
  readonly library?: string
  readonly deploy?: string
}

const call = async (worker: Worker, request: Request): Promise<unknown> => {
  worker.send(request)
  return (await worker.next(({ key }) => key === request.key)).answer
}

/** Takes one worker after the other through both deploys, and back. */
const deployAndRollBack = (workers: ReadonlyArray<Worker>, library: string) =>
  Effect.promise(async () => {
    const stages = [["both", "old"], ["both", "both"], ["new", "both"], ["new", "new"], ["both", "new"], [
      "old",
      "both"
    ]]
    for (const stage of stages) {
      const holders = stage.map((deploy, i) => call(workers[i]!, { request: "contend", key: library, library, deploy }))
      assert.deepStrictEqual(await Promise.all(holders), [1, 1], `${library}: ${stage.join(" beside ")}`)
    }
  })

const assertSharesResult = (workers: ReadonlyArray<Worker>) =>
  Effect.promise(async () => {
    const [first, second] = await Promise.all(workers.map((worker) => call(worker, { request: "share", key: "id" })))
    assert.isString(first)
    assert.strictEqual(second, first)
  })

describe("A rolling deploy", () => {
  test("A key has one holder during both deploys and their rollback, also after a reconnect", () =>
    Effect.gen(function*() {
      const server = yield* redis
      const workers = yield* twoWorkers(server.url)
      for (const library of ["redlock", "SET NX", "dlock 12"]) {
        yield* deployAndRollBack(workers, library)
        for (const type of ["normal", "pubsub"]) {
          yield* ask(server, (client) => client.call("CLIENT", "KILL", "TYPE", type))
        }
      }
      yield* assertSharesResult(workers)
    }))

  test("A cron tick runs once in each stage, and several keys are locked without a deadlock", () =>
    Effect.gen(function*() {
      const workers = yield* twoWorkers((yield* redis).url)
      for (const stage of [["old", "both"], ["both", "old"], ["both", "new"], ["new", "both"]]) {
        const ran = yield* Effect.forEach(
          stage,
          (deploy, i) => Effect.promise(() => call(workers[i]!, { request: "tick", key: stage.join(), deploy }))
        )
        assert.deepStrictEqual(ran, [true, false], stage.join(" before "))
      }
      assert.isFalse(yield* Effect.promise(() => call(workers[0], { request: "transfer", key: "account" })))
    }))

  test("dlock 12 can be replaced on a cluster", () =>
    Effect.gen(function*() {
      const { port } = (yield* clustered({ args: ["--cluster-node-timeout", "15000"] })).primaries[0]!
      const workers = yield* twoWorkers(`redis+cluster://127.0.0.1:${port}`, [{ host: "127.0.0.1", port }])
      yield* deployAndRollBack(workers, "dlock 12")
      yield* assertSharesResult(workers)
    }))

  test("After a holder is killed, its successor excludes the original code only if it takes both locks, ours first", () =>
    Effect.gen(function*() {
      const [victim, successor] = yield* twoWorkers((yield* redis).url)
      const admitsOriginal = (worker: Worker) =>
        Effect.promise(() =>
          Promise.all(
            ["both", "oldFirst", "new"].map((deploy) =>
              call(worker, { request: "hold", key: deploy, library: "redlock without renewal", deploy })
            )
          )
        )
      assert.deepStrictEqual(yield* admitsOriginal(victim), [false, false, true])
      yield* Effect.promise(() => victim.kill())
      assert.deepStrictEqual(yield* admitsOriginal(successor), [false, true, true])
    }))
})
