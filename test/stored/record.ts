/**
 * `node --import tsx test/stored/record.ts <release> <folder>` records what a release stores, in `releases`. The folder
 * has its `index.js` and `HttpFanout.js`, as test/released/build.mjs writes them. A release for Effect 3 also needs
 * `--import ./effect3/register.mjs`.
 *
 * Record each release when it becomes the previous one. Never edit the data of a recording: it shows what users have in Redis.
 */
import * as Effect from "effect/Effect"
import { Redis } from "ioredis"
import * as path from "node:path"
import { pathToFileURL } from "node:url"
import { startRedis } from "../support/redisServer.js"
import { save } from "./recording.js"
import type { Setting } from "./samples.js"
import { layerOf, samplesOf } from "./samples.js"

const [release, folder] = process.argv.slice(2)
if (release === undefined || folder === undefined) throw new Error("Pass a release, and the folder of its build")

const moduleOf = (file: string) => import(pathToFileURL(path.join(folder, file)).href)
const server = await startRedis()
const setting: Setting = { ...await moduleOf("index.js"), HttpFanout: await moduleOf("HttpFanout.js"), url: server.url }

await Effect.gen(function*() {
  const notes = new Map<string, string>()
  for (const { name, store } of samplesOf(release)) {
    const note = yield* store(setting)
    notes.set(name, typeof note === "string" || typeof note === "number" ? String(note) : "")
  }
  // A caller can have its result before Redis has it.
  yield* Effect.sleep("1 second")
  yield* Effect.promise(() => save(new Redis(server.url), release, notes).finally(() => server.stop()))
  // As in a crash, nothing is released.
  process.exit(0)
}).pipe(Effect.scoped, Effect.provide(layerOf(setting)), Effect.runPromise)
