/** R86 (pins): the listing under "Removing pinned keys" in docs/operations.md. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { promisify } from "node:util"
import { textOf } from "../docs/listings.js"
import { redisWith } from "../support/redisServer.js"
import { findProgram } from "../support/tools.js"
import { connectRedis, keysOf } from "./backends.js"
import { Client, granted, held, long, target, waiting } from "./clients.js"
import { offerOf } from "./suites/cronRecords.suite.js"

const [, listing = ""] = /### Removing pinned keys.*?```sh\n(.*?)```/s.exec(textOf("docs/operations.md")) ?? []

it.live("G118, R86: The listing gives every pinned key an expiry, and ends no lease", ({ skip }) =>
  Effect.gen(function*() {
    const cli = findProgram("redis-cli", "valkey-cli") ?? skip("Needs redis-cli on the PATH")
    const { port, url } = yield* redisWith({ args: ["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"] })
    const process = yield* connectRedis(url, { graceMillis: long, graceFor: "Replacing" })
    const [a, { client }] = [new Client(process, "k"), process]
    const lasting = Effect.promise(async () => {
      const keys = await client.keys("*")
      const times = await Promise.all(keys.map((key) => client.pttl(key)))
      return keys.filter((_, i) => times[i] === -1)
    })
    granted(yield* a.once("A"))
    waiting(yield* a.lock("B"))
    yield* a.store.advance("job", offerOf())
    assert.includeMembers(yield* lasting, [...keysOf(target("k")), "test:server"])

    const script = listing.replaceAll("redis-cli", `${cli} -p ${port}`).replace("'dlock:", "'test:")
    yield* Effect.promise(() => promisify(execFile)("sh", ["-c", script]))
    assert.deepStrictEqual(yield* lasting, [])
    assert.isAbove(yield* Effect.promise(() => client.pttl(keysOf(target("k"))[0])), long)
    held(yield* a.refresh("A"))
    assert.isDefined((yield* a.store.advance("job")).record)
  }))
