/** The Express and Fastify servers of docs/web-servers.md, in two processes that call one payment service. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import type { ServerResponse } from "node:http"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { json } from "node:stream/consumers"
import { assertNoRequestFails } from "../../package/shutdown.js"
import { redisUrl } from "../../support/needs.js"
import { untilFound, untilWaiting } from "../../support/processes.js"
import { freePort } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { spawnWorker } from "../../support/workers.js"
import { textOf } from "../listings.js"
import { writeProgram } from "./support.js"

const url = redisUrl()
const example = new URL("../../../examples/express.ts", import.meta.url)

const setUp = Effect.fnUntraced(function*(program: URL) {
  /** The charges that the payment service has received. The test answers them. */
  const charges: Array<ServerResponse> = []
  const orders: Array<unknown> = []
  const payments = createServer(async (request, response) => {
    orders.push(await json(request))
    charges.push(response)
  }).listen(0, "127.0.0.1")
  yield* Effect.addFinalizer(() => Effect.sync(() => payments.close().closeAllConnections()))
  yield* Effect.promise(() => once(payments, "listening"))
  const env = { REDIS_URL: url, PAYMENTS_URL: `http://127.0.0.1:${(payments.address() as AddressInfo).port}` }
  const customer = randomUUID()

  const start = Effect.gen(function*() {
    const port = yield* Effect.promise(freePort)
    const worker = yield* Effect.acquireRelease(
      Effect.sync(() => spawnWorker(program, { env: { ...env, PORT: `${port}` } })),
      ({ kill }) => Effect.promise(() => kill())
    )
    const origin = `http://127.0.0.1:${port}`
    yield* untilFound(Effect.isSuccess(Effect.tryPromise(() => fetch(origin))), (isUp) => isUp)
    const charge = (signal: AbortSignal | null = null) =>
      fetch(`${origin}/customers/${customer}/charge`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ amount: 5 }),
        signal
      }).then(({ status }) => status, () => 0)
    return { worker, charge }
  })
  const [a, b] = yield* Effect.all([start, start], { concurrency: 2 })
  const dlock = Context.get(yield* Layer.build(Dlock.layerRedis({ url })), Dlock.Dlock)
  const untilCharges = (count: number) => until(() => charges.length === count)
  return { a, b, charges, dlock, key: `customer:${customer}`, orders, untilCharges }
})

describe("the Express recipe", () => {
  it.live("A page reload does not start a second charge while the first one runs, and a waiter leaves the queue", () =>
    Effect.gen(function*() {
      const { a, b, charges, dlock, key, orders, untilCharges } = yield* setUp(example)
      const [firstTab, secondTab] = [new AbortController(), new AbortController()]
      void a.charge(firstTab.signal)
      yield* untilCharges(1)
      firstTab.abort()
      // When the same server has noticed this disconnect, it has noticed the earlier one too.
      void a.charge(secondTab.signal)
      yield* untilWaiting(dlock, key, 1)
      secondTab.abort()
      // A waiter that sends nothing expires after 10 seconds, whatever its ttl is.
      yield* Effect.timeout(untilWaiting(dlock, key, 0), "8 seconds")
      const reloaded = b.charge()
      yield* untilWaiting(dlock, key, 1)
      assert.deepStrictEqual(charges.map(({ destroyed }) => destroyed), [false])
      charges[0]?.end("{}")
      yield* untilCharges(2)
      charges[1]?.end("{}")
      assert.strictEqual(yield* Effect.promise(() => reloaded), 200)
      assert.deepStrictEqual(orders, [{ amount: 5 }, { amount: 5 }])
      // At 03:00 UTC, the example's nightly job prints a line.
      assert.strictEqual(a.worker.output().replace("cleaning up\n", ""), "")
    }))

  it.live("A lost lock aborts the charge, and the server keeps serving", () =>
    Effect.gen(function*() {
      const { a, charges, dlock, key, untilCharges } = yield* setUp(example)
      const lost = a.charge()
      yield* untilCharges(1)
      yield* dlock.forceRelease(key)
      assert.strictEqual(yield* Effect.promise(() => lost), 500)
      yield* until(() => charges[0]?.destroyed === true)
      const next = a.charge()
      yield* untilCharges(2)
      charges[1]?.end("{}")
      assert.strictEqual(yield* Effect.promise(() => next), 200)
    }))
})

/** An ordinary job, whose end shows that `drainTimeout` has passed. */
const witness = `
locks.withLock(crypto.randomUUID(), ({ signal }) => {
  process.send("held")
  return new Promise((resolve) => signal.addEventListener("abort", resolve))
}).catch(() => process.send("overdue"))`

it.live.each(["express", "fastify"])(
  "A charge of examples/%s.ts outlasts `drainTimeout`, and its retry waits for it",
  (name) =>
    Effect.gen(function*() {
      // The shutdown disconnects its clients immediately, and hardly drains.
      const hurried = textOf(`examples/${name}.ts`).replace("7_000", "0").replace(`"10 seconds"`, "50")
      const { a, b, charges, dlock, key, untilCharges } = yield* setUp(writeProgram(hurried + witness))
      yield* Effect.promise(() => a.worker.next((message) => message === "held"))
      void a.charge()
      yield* untilCharges(1)
      const exited = a.worker.kill("SIGTERM")
      yield* Effect.promise(() => a.worker.next((message) => message === "overdue"))
      const retried = b.charge()
      yield* Effect.race(untilWaiting(dlock, key, 1), untilCharges(2))
      assert.deepStrictEqual(charges.map(({ destroyed }) => destroyed), [false])
      charges[0]?.end("{}")
      assert.deepStrictEqual(yield* Effect.promise(() => exited), { code: 0, signal: null })
      yield* untilCharges(2)
      charges[1]?.end("{}")
      assert.strictEqual(yield* Effect.promise(() => retried), 200)
    })
)

it.each(["express", "fastify"])(
  "A repeated SIGINT fails no request of examples/%s.ts, and ends the process",
  (name) => assertNoRequestFails(new URL(`../../../examples/${name}.ts`, import.meta.url), url, 200, "SIGINT")
)
