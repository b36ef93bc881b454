/** Reads among writes, in virtual time. A cure for one of these three rules easily breaks another. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpFanout from "../../../src/HttpFanout.js"
import { Dlock } from "../../../src/index.js"
import { World } from "../lifetime/search.js"

const url = "http://shop.example/prices"
const [requestMillis, writes] = [40, 10]

it.for(
  [
    ["far apart", 2 * requestMillis, 3 * requestMillis + 1],
    ["during a later request", 2 * requestMillis, requestMillis / 8],
    ["during the first request", requestMillis / 8, requestMillis / 8]
  ] as const
)(
  "With writes %s, each causes one request at most, no read is stale, and none waits for three requests",
  async ([, firstWriteAt, pauseMillis]) => {
    const world = new World()
    let [version, acknowledged, requests] = [0, 0, 0]
    const origin = HttpClient.make((request) =>
      Effect.suspend(() => {
        const isRead = request.method === "GET"
        const response = new Response(String(isRead ? version : ++version))
        if (isRead) requests++
        return Effect.as(Effect.sleep(isRead ? requestMillis : 0), HttpClientResponse.fromWeb(request, response))
      })
    )
    const clientOf = async (name: string) =>
      world.run(
        Effect.provideService(
          HttpFanout.client({ identity: "test", keep: "1 minute" })(origin),
          Dlock.Dlock,
          await world.process(name)
        )
      )
    const clients = [await clientOf("a"), await clientOf("b")] as const

    const read = (client: HttpClient.HttpClient) =>
      Effect.gen(function*() {
        const [startedAt, least] = [world.now, acknowledged]
        const got = Number(yield* (yield* client.get(url)).text)
        return { isStale: got < least, millis: world.now - startedAt }
      })
    const write = Effect.map(clients[0].post(url), () => acknowledged = version)

    const reads: Array<Fiber.Fiber<{ isStale: boolean; millis: number }, unknown>> = []
    for (let i = 0; i < writes; i++) world.timer(firstWriteAt + i * pauseMillis, () => world.fork(write))
    for (let at = 0; at < firstWriteAt + writes * pauseMillis; at++) {
      world.timer(at, () => reads.push(world.fork(read(clients[at % 2]!))))
    }
    await world.elapse(10_000)
    const seen = await world.run(Effect.forEach(reads, Fiber.join))

    if (pauseMillis > requestMillis) assert.strictEqual(requests, 1 + writes)
    else assert.isAtMost(requests, 1 + writes)
    assert.deepStrictEqual([version, seen.filter(({ isStale }) => isStale)], [writes, []])
    assert.isBelow(Math.max(...seen.map(({ millis }) => millis)), 2.5 * requestMillis)
  }
)
