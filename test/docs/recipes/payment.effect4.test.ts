/** What docs/locks.md says of a payment behind Effect's HTTP server, in a deploy. */
import { NodeHttpServer } from "@effect/platform-node"
import { Config, Effect, Layer, ManagedRuntime } from "effect"
import { Dlock } from "effect-dlock"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { expect, it, vi } from "vitest"

// The stand-in has no graceful shutdown.
vi.mock("@effect/platform-node", async () => {
  const real = "../../system/clients/packages/node_modules/@effect/platform-node/dist/NodeHttpServer.js"
  return { NodeHttpServer: await import(new URL(real, import.meta.url).pathname) }
})

it.for([["20 seconds", true], ["1 milli", false]] as const)(
  "With a `gracefulShutdownTimeout` of %s, a payment finishes, and its client gets the answer: %s",
  async ([gracefulShutdownTimeout, isAnswered]) => {
    const started = Promise.withResolvers<void>()
    let isCharged = false
    const charge = Effect.gen(function*() {
      started.resolve()
      yield* Effect.sleep("1 second")
      isCharged = true
      return HttpServerResponse.text("paid")
    })
    const pay = charge.pipe(Effect.timeout("10 seconds"), Effect.uninterruptible, Dlock.withLock("customer"))
    const server = createServer()
    const options = Config.succeed({ host: "127.0.0.1", port: 0, gracefulShutdownTimeout })
    const runtime = HttpRouter.serve(HttpRouter.add("POST", "/pay", pay), { disableLogger: true }).pipe(
      Layer.provide([Dlock.layerMemory, NodeHttpServer.layerConfig(() => server, options)]),
      ManagedRuntime.make
    )
    await runtime.runPromise(Effect.void)

    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/pay`
    const answer = fetch(url, { method: "POST" }).then((response) => response.text(), () => "cut off")
    await started.promise
    await runtime.dispose()
    expect([isCharged, await answer === "paid"]).toEqual([true, isAnswered])
  }
)
