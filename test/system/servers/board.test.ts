/** `dlock board` in a real browser. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Redis } from "ioredis"
import * as http from "node:http"
import { boardFixture } from "./boardFixture.js"

const { hold, locks, open, server, startBoard } = await boardFixture()

/** Sends a raw HTTP request, which can set any Host header. */
const ask = (url: string, options: http.RequestOptions, body = "") =>
  new Promise<{ readonly status: number | undefined; readonly headers: http.IncomingHttpHeaders }>(
    (resolve, reject) => {
      const request = http.request(url, options, (response) => {
        response.destroy()
        resolve({ status: response.statusCode, headers: response.headers })
      })
      request.once("error", reject)
      request.end(body)
    }
  )

describe("dlock board", () => {
  it("The board shows how many permits of a semaphore are in use", async () => {
    const semaphore = await locks.runPromise(Dlock.semaphore("encoders", { permits: 4 }))
    const scope = Effect.runSync(Scope.make())
    const take = (permits: number) => locks.runPromise(Scope.provide(semaphore.take(permits), scope))
    await take(1)
    const page = await open((await startBoard()).url)
    await page.getByRole("row", { name: "encoders" }).getByText("1 of 4").waitFor()
    await take(2)
    await page.getByRole("row", { name: "encoders" }).getByText("3 of 4").waitFor()
    await page.close()
    await Effect.runPromise(Scope.close(scope, Exit.void))
  })

  it("The board keeps working after a restart of Redis", async () => {
    await hold("before", "")
    const { url } = await startBoard()
    const page = await open(url)
    await server.kill()
    await page.getByRole("alert").getByText("cannot connect").waitFor()
    await server.restart()
    await page.getByRole("alert").waitFor({ state: "hidden" })
    const release = await hold("after", "somebody")
    await page.getByRole("row", { name: "after" }).getByText("somebody").waitFor()
    await release()
    await page.close()
  })

  it("The board asks a holder to stop after a confirmation, if its url has the token", async () => {
    const holder = locks.runPromise(Effect.flip(Dlock.withLock(Effect.never, "released")))
    await locks.runPromise(Effect.repeat(Dlock.inspect("released"), { until: ({ used }) => used === 1 }))
    const { url } = await startBoard("--release")
    const page = await open(url)
    await page.getByRole("row", { name: "released" }).getByRole("button").click()
    await page.getByRole("button", { name: "Ask it to stop" }).click()
    await page.getByText("Asked 1 holder.").waitFor()
    assert.strictEqual((await holder)._tag, "LockLostError")
    await page.close()
  })

  it("The board refuses a release without the token, and other sites cannot read it", async () => {
    const release = await hold("kept", "")
    const [looking, releasing] = [await startBoard(), await startBoard("--release")]
    const page = await open(looking.url)
    assert.strictEqual(await page.getByRole("row", { name: "kept" }).getByRole("button").count(), 0)
    const request = JSON.stringify({ key: "kept", kind: "lock", force: true })
    for (const { url } of [looking, releasing]) {
      for (const authorization of ["", "Bearer ", "Bearer undefined"]) {
        const post = { method: "POST", headers: { authorization } }
        assert.strictEqual((await ask(new URL("/release", url).href, post, request)).status, 403)
      }
      const changes = new URL("/changes", url).href
      const { headers, status } = await ask(changes, { headers: { origin: "http://evil.example" } })
      assert.deepStrictEqual([status, headers["access-control-allow-origin"]], [200, undefined])
      assert.strictEqual((await ask(changes, { headers: { host: "evil.example" } })).status, 421)
    }
    assert.strictEqual((await locks.runPromise(Dlock.inspect("kept"))).used, 1)
    await release()
    await page.close()
  })

  it("The board never sends the token of a lock", async () => {
    const release = await hold("secret", "told")
    const admin = new Redis(server.url)
    const stored = JSON.stringify(await admin.hgetall("dlock:lock:{secret}:fence"))
    admin.disconnect()
    // The token of the lease, and the name of its process's inbox.
    const tokens = stored.match(/[0-9a-f]{8}-[0-9a-f-]{27}/g)!
    assert.isNotEmpty(tokens)
    const { url } = await startBoard()
    const response = await fetch(new URL("/changes", url))
    const first = await response.body!.getReader().read()
    const told = new TextDecoder().decode(first.value)
    assert.include(told, "\"told\"")
    for (const token of tokens) assert.notInclude(told, token)
    await release()
  })
})
