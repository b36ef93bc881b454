/** Earlier releases beside the record of a cron job. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { randomUUID } from "node:crypto"
import type * as Present from "../../src/index.js"
import { connectRedis } from "../store/backends.js"
import { offerOf } from "../store/suites/cronRecords.suite.js"
import { redisUrl } from "../support/needs.js"
import { indexOf, releases } from "./releases.js"

for (const release of releases) {
  it.live(`R70: ${release} does not list the record, and locks its key without changing it`, () =>
    Effect.gen(function*() {
      const { Dlock }: typeof Present = yield* Effect.promise(() => import(indexOf(release).href))
      const [url, prefix] = [redisUrl(), randomUUID()]
      const { store } = yield* connectRedis(url, { prefix })
      yield* store.advance("nightly", offerOf())
      const listed = Stream.runCount(Dlock.list())
      const counts = Effect.all([listed, Dlock.withLock(listed, "nightly", { wait: 0 }), Dlock.forceRelease("nightly")])
      assert.deepStrictEqual(yield* Effect.provide(counts, Dlock.layerRedis({ url, prefix })), [0, 1, 0])
      assert.deepStrictEqual((yield* store.advance("nightly")).record, offerOf().record)
    }))
}
