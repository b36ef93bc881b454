/** One of four processes reaches the store, but its requests to the upstream hang. Time is virtual. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { Dlock } from "effect-dlock"
import * as HttpFanout from "effect-dlock/HttpFanout"
import { HttpClient, HttpClientResponse } from "effect/http"
import { price } from "../../../examples/sharedRequest.js"
import { World } from "../../api/lifetime/search.js"

const healthy = HttpClient.make((request) =>
  Effect.delay(Effect.sync(() => HttpClientResponse.fromWeb(request, Response.json({ cents: 30 }))), 50)
)
const sick = HttpClient.make(() => Effect.never)

const load = Effect.flatMap(HttpClient.get("https://shop.example/prices/pro"), (response) => response.json)

/** Each process calls ten times a second. Returns the share of the healthy ones' calls that fail. */
const failedShare = async (
  call: Effect.Effect<unknown, unknown, Dlock.Dlock | HttpClient.HttpClient>,
  wrap = (client: HttpClient.HttpClient): Effect.Effect<HttpClient.HttpClient, never, Dlock.Dlock> =>
    Effect.succeed(client)
): Promise<number> => {
  const world = new World()
  const results: Array<boolean> = []
  for (const [i, upstream] of [sick, healthy, healthy, healthy].entries()) {
    const inProcess = Effect.provideService(Dlock.Dlock, await world.process(`process ${i}`))
    const client = await world.run(inProcess(wrap(upstream)))
    const once = call.pipe(Effect.provideService(HttpClient.HttpClient, client), inProcess, Effect.isSuccess)
    const counted = Effect.map(once, (isServed) => upstream === healthy && results.push(isServed))
    for (let at = 25 * i; at < 15_000; at += 100) world.timer(at, () => world.fork(counted))
  }
  await world.elapse(60_000)
  assert.lengthOf(results, 450)
  return results.filter((isServed) => !isServed).length / results.length
}

it("With `maxRun` alone, the healthy processes fail most of their calls", async () => {
  const call = load.pipe(Dlock.fanout("price:pro", { localErrors: true, maxRun: "10 seconds" }), Effect.timeout(3_000))
  assert.isAbove(await failedShare(call), 0.5)
})

it("With the listing of shared-results.md, they fail none", async () => assert.strictEqual(await failedShare(price), 0))

it("With `stale` and a filled cache, they fail none", async () => {
  let isFilled = false
  const job = Effect.suspend(() => isFilled ? Effect.orDie(load) : Effect.sync(() => isFilled = true))
  const options = { keep: "1 second", stale: "1 hour", maxRun: "10 seconds" } as const
  assert.strictEqual(
    await failedShare(Effect.timeout(Dlock.fanout("price:pro", Effect.asVoid(job), options), 3_000)),
    0
  )
})

it("With `HttpFanout`, they fail none only if `maxRun` is below their timeout", async () => {
  const call = Effect.timeout(load, 3_000)
  assert.isAbove(await failedShare(call, HttpFanout.client({ identity: "test", maxRun: "10 seconds" })), 0.5)
  assert.strictEqual(await failedShare(call, HttpFanout.client({ identity: "test", maxRun: "1 second" })), 0)
})
