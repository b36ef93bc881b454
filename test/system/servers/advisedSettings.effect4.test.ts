/** The settings of docs/clients.md and docs/operations.md, in the outages that they are meant for. */
import { assert, describe, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { Cluster, Redis } from "ioredis"
import { setTimeout } from "node:timers/promises"
import { atMost, now, proxyTo } from "../../support/faults.js"
import { redis } from "../../support/redisServer.js"
import { withClient } from "../../support/redisSpy.js"
import { waitFor } from "../../support/until.js"
import { clustered } from "./topologies.js"

const logger = { info: () => {}, warn: () => {}, error: () => {} }

const closing = <C extends { disconnect: () => void }>(client: C) =>
  Effect.acquireRelease(Effect.succeed(client), () => Effect.sync(() => client.disconnect()))

describe.concurrent("the advised settings", () => {
  it.live(
    "Locks with a ttl of 10 s survive an outage of 4 s, with a url and with one's own client",
    () =>
      Effect.gen(function*() {
        const proxy = yield* proxyTo(yield* redis)
        const retryStrategy = (attempt: number) => Math.min(attempt * 100, 1_000)
        const client = yield* closing(new Redis(proxy.url, { socketTimeout: 15_000, retryStrategy }))
        client.on("error", () => {})
        yield* Effect.promise(async () => {
          const ttl = 10_000
          await using byUrl = DlockPromise.make({ url: proxy.url, ttl, logger })
          await using byClient = DlockPromise.make({ client, ttl, logger })
          const held: Array<DlockPromise.LockHandle> = []
          // The locks are spread over a renewal period, so the outage begins just before some are due.
          for (let i = 0; i < 10; i++) {
            held.push(await byUrl.acquire(`url:${i}`), await byClient.acquire(`client:${i}`))
            await setTimeout(ttl / 30)
          }
          proxy.refuse()
          proxy.killAll()
          await setTimeout(4_000)
          proxy.accept()
          const returned = now()
          await waitFor(() => client.status === "ready")
          atMost("until the advised client has reconnected", now() - returned, 2_000)
          await setTimeout(ttl - 4_000)
          assert.deepStrictEqual(held.filter(({ signal }) => signal.aborted).map(({ key }) => key), [])
          await Promise.all(held.map((lock) => lock.release()))
        })
      }),
    90_000
  )

  it.live(
    "One's own cluster with a `socketTimeout` of 3 s keeps a lock of 20 s when its host vanishes",
    () =>
      Effect.gen(function*() {
        const { primaries, replicas } = yield* clustered()
        const nodes = primaries.map(({ port }) => ({ host: "127.0.0.1", port }))
        const client = yield* closing(new Cluster(nodes, { redisOptions: { socketTimeout: 3_000 } }))
        client.on("error", () => {})
        yield* Effect.promise(async () => {
          const ttl = 20_000
          await using locks = DlockPromise.make({ client, ttl, logger })
          await using held = await locks.acquire("{b}held") // on the first primary
          await withClient(replicas[0]!.url, (replica) => waitFor(async () => (await replica.keys("*held*")).length))
          primaries[0]!.freeze()
          await setTimeout(ttl)
          assert.isFalse(held.signal.aborted)
        })
      }),
    90_000
  )
})
