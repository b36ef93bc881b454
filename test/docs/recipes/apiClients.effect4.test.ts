/** `fanout` around a real API client, whose answers have hidden properties. */
import { assert, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import Fastify from "fastify"
import { inspect } from "node:util"
import OpenAI from "openai"

it("An answer of the OpenAI client is cached after a failed attempt, and no caller gets its request id", async () => {
  const answer = { id: "model", created: 1, object: "model", owned_by: "us" } as const
  let requests = 0
  await using api = Fastify({ forceCloseConnections: true })
  api.get(
    "/models/model",
    (_, reply) => reply.code(++requests === 1 ? 500 : 200).header("x-request-id", "r").send(answer)
  )
  const client = new OpenAI({
    baseURL: await api.listen({ host: "127.0.0.1", port: 0 }),
    apiKey: "none",
    maxRetries: 0
  })
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const ask = () =>
    locks.fanout("model", async ({ signal }) => {
      const model = await client.models.retrieve("model", { signal })
      assert.strictEqual(model._request_id, "r")
      return model
    }, { keep: "1 hour" })
  assert.instanceOf(await ask().catch((error: unknown) => error), OpenAI.InternalServerError)
  for (const model of [await ask(), await ask()]) {
    assert.deepStrictEqual(model, answer)
    assert.isUndefined(model._request_id)
  }
  assert.strictEqual(requests, 2)
})

it("Node's inspect symbol and hidden symbols are left out, at any depth", async () => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  const row = Object.defineProperties({ id: 1 }, {
    [inspect.custom]: { value: () => "row", enumerable: true },
    [Symbol("raw")]: { value: new Map() }
  })
  const [shared] = await locks.fanout("rows", () => [row])
  assert.deepStrictEqual(Reflect.ownKeys(shared!), ["id"])
})
