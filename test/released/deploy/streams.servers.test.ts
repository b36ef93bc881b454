/** A kill, a deploy and a failover in the middle of a stream, among real processes of this version and the previous release. */
import { assert, beforeAll, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as fs from "node:fs"
import { fileURLToPath } from "node:url"
import * as Present from "../../../src/index.js"
import { bundle, libraryAt, tested, withEffect } from "../../support/bundle.js"
import { is, redis, test, workerOf } from "../../support/faults.js"
import { untilFollowers } from "../../support/processes.js"
import { watch } from "../../support/viewers.js"
import type { Worker } from "../../support/workers.js"
import { addressesOf, ask, watched } from "../../system/servers/topologies.js"
import { previousIndex } from "../previous.js"

const folder = new URL(`../.built/streams-${process.pid}-${tested}/`, import.meta.url)

beforeAll(async () => {
  const source = new URL("streamWorker.ts", import.meta.url)
  await bundle(source, new URL("present/", folder), tested, withEffect(tested))
  await bundle(source, new URL("previous/", folder), "4", libraryAt(previousIndex()), withEffect("4"))
  return () => fs.rmSync(folder, { recursive: true })
}, 120_000)

const previous: typeof Present = await import(previousIndex().href)

type Version = "present" | "previous"
type Role = "stream" | "plain"

const start = (version: Version, role: Role, options: Parameters<typeof workerOf>[1]) =>
  workerOf(role, options, fileURLToPath(new URL(`${version}/streamWorker.js`, folder)))

const resultOf = (worker: Worker) => Effect.promise(async () => (await worker.next(is("got"))).result)

/**
 * A leader that has produced "one", and two followers of the other version: a viewer, and a plain call. Any later run
 * has `parts`.
 */
const running = (leads: Version, role: Role, url: string, parts: ReadonlyArray<string>, ttl = 3_000) =>
  Effect.gen(function*() {
    const follows = leads === "present" ? "previous" : "present"
    const leader = yield* start(leads, role, { url, ttl })
    yield* Effect.promise(() => leader.next(is("leads")))
    leader.send("one")
    const plain = yield* start(follows, "plain", { url, ttl, parts })
    const { Dlock } = follows === "present" ? Present : previous
    const dlock = Context.get(yield* Layer.build(Dlock.layerRedis({ url, ttl })), Dlock.Dlock)
    const viewer = yield* watch(dlock, Stream.fromIterable(parts))
    yield* untilFollowers(dlock, "id", 2)
    if (role === "stream") yield* viewer.has(1)
    return { leader, plain, viewer }
  })

describe.concurrent.for(["present", "previous"] as const)("A stream from the %s release to the other", (leads) => {
  for (
    const [title, role, signal, parts, seen] of [
      ["continues after a kill if the parts repeat", "stream", "SIGKILL", ["one", "two"], ["one", "two", "end"]],
      ["fails after a deploy if the parts differ", "stream", "SIGTERM", ["other", "two"], ["one", "Restarted"]],
      ["gets only the next run if a plain call led", "plain", "SIGKILL", ["other", "two"], ["other", "two", "end"]]
    ] as const
  ) {
    test(`G121: A viewer ${title}`, () =>
      Effect.gen(function*() {
        const { leader, plain, viewer } = yield* running(leads, role, (yield* redis).url, parts)
        yield* Effect.promise(() => leader.kill(signal))
        assert.deepStrictEqual([yield* viewer.all, yield* resultOf(plain)], [seen, parts])
      }))
  }

  test("G121: A viewer gets all parts from a plain leader at the end", () =>
    Effect.gen(function*() {
      const { leader, viewer } = yield* running(leads, "plain", (yield* redis).url, [], 30_000)
      for (const part of ["two", "end"]) leader.send(part)
      assert.deepStrictEqual(yield* viewer.all, ["one", "two", "end"])
    }))

  test("G121: The parts keep coming through a failover, and a plain call gets their array", () =>
    Effect.gen(function*() {
      const { name, primary, sentinels } = yield* watched({ sentinels: 1 })
      const url = `redis+sentinel://${addressesOf(sentinels)}/${name}`
      const { leader, plain, viewer } = yield* running(leads, "stream", url, [], 15_000)
      yield* ask(primary, (client) => client.set("written", "").then(() => client.wait(1, 20_000)))
      yield* Effect.promise(() => primary.kill())
      leader.send("two")
      yield* viewer.has(2)
      for (const part of ["three", "end"]) leader.send(part)
      const parts = ["one", "two", "three"]
      assert.deepStrictEqual([yield* viewer.all, yield* resultOf(plain)], [[...parts, "end"], parts])
    }))
})
