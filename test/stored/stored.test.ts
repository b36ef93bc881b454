/** The present sources read what each format has left in Redis, as `record.ts` has recorded it. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpFanout from "../../src/HttpFanout.js"
import * as Index from "../../src/index.js"
import { version } from "../released/previous.js"
import { clientOf, redis, test } from "../support/faults.js"
import { load, recordedReleases } from "./recording.js"
import { layerOf, samplesOf } from "./samples.js"

it("The previous release has a recording", () => {
  assert.include(recordedReleases(), version)
})

describe.concurrent.each(recordedReleases())("What %s has stored:", (release) => {
  for (const { name, read } of samplesOf(release)) {
    test(name, () =>
      Effect.gen(function*() {
        const { url } = yield* redis
        const client = yield* clientOf(url)
        const note = (yield* Effect.promise(() => load(client, release))).get(name)
        assert(note !== undefined, "The recording lacks this sample")
        const setting = { ...Index, HttpFanout, url }
        yield* read(setting, note, release).pipe(Effect.scoped, Effect.provide(layerOf(setting)))
      }))
  }
})
