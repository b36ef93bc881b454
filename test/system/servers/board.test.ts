/** Who may use `dlock board`, and whom its buttons stop. In a real browser. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Redis } from "ioredis"
import * as http from "node:http"
import { onTestFinished } from "vitest"
import { freePort } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { runCli, viewerRules } from "../cli/support.js"
import { boardFixture } from "./boardFixture.js"
import { keysOf, openDialog, press, rowOf, says, shows } from "./boardPage.js"
import { addressesOf, clustered } from "./topologies.js"

const { boardWith, hold, job, locks, namesOf, open, permit, recordCronJob, run, server, startBoard, startBoardAt } =
  await boardFixture()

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
    await Effect.runPromise(Scope.close(scope, Exit.void))
  })

  it("The board refuses a release without the token, and other sites cannot read it", async () => {
    const release = await hold("kept", "")
    const [looking, releasing] = [await startBoard(), await startBoard("--release")]
    // The address has the token of the other board.
    const page = await open(looking.url + new URL(releasing.url).hash)
    await page.getByRole("row", { name: "kept" }).waitFor()
    assert.strictEqual(await page.getByRole("button").count(), 0)
    const fencingTokens = (await locks.runPromise(Dlock.inspect("kept"))).holders.map((one) => one.fencingToken)
    const request = JSON.stringify({ key: "kept", kind: "lock", fencingTokens, force: true })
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
    const told = await (await fetch(new URL("/changes", url))).text()
    assert.include(told, "\"told\"")
    for (const token of tokens) assert.notInclude(told, token)
    await release()
  })
})

describe("a release on the board", () => {
  it("Once the holder that it names has gone, neither Force nor a second Ask stops the next job", async () => {
    const { holder, page } = await boardWith("stuck", "first")
    job("stuck", "next")
    await openDialog(page, "stuck")
    await page.getByRole("radio", { name: /^first, fencing token \d+, held for [\d.]+ s$/, checked: true }).waitFor()
    await page.getByRole("button", { name: "Ask to stop" }).dblclick()
    await says(page, "Asked 1 holder to stop.")
    await Promise.all([holder.ended, shows(page, "stuck", "next")])
    for (const button of ["Force", "Ask to stop"]) {
      await press(page, button).then(() => says(page, "Nothing was changed"))
    }
    assert.deepStrictEqual(await namesOf("stuck"), ["next"])
  })

  it("Of several holders, the operator chooses one, or all", async () => {
    const [, second] = ["one", "two", "three"].map((metadata) => run(permit("pool", { metadata })))
    const page = await open((await startBoard("pool", "--release")).url)
    await shows(page, "pool", "3 of 4").then(() => openDialog(page, "pool"))
    assert.isTrue(await page.getByRole("button", { name: "Force" }).isDisabled())
    await page.getByRole("radio", { name: /^two,/ }).check()
    await press(page, "Ask to stop").then(() => second!.ended)
    assert.sameMembers(await namesOf("pool", "semaphore"), ["one", "three"])
    run(permit("pool", { metadata: "later" }))
    await shows(page, "pool", "3 of 4")
    await page.getByRole("radio", { name: "all of these (3)" }).check()
    await press(page, "Force")
    await says(page, "Took the key from 2 holders. 1 no longer had the key, or had finished and left a reservation.")
    await waitFor(async () => (await namesOf("pool", "semaphore")).join() === "later")
  })

  it("A key in its `lockDelay` or under `hold` has the note of `dlock ls`, and can be forced", async () => {
    run(Effect.andThen(Dlock.lock("shut/delayed", { ttl: 300, renew: false, lockDelay: "1 hour" }), Effect.never))
    run(Dlock.singleton("shut/reserved", Effect.void, { hold: "1 hour" }))
    const page = await open((await startBoard("shut/", "--release")).url)
    const notes = { delayed: "1 expired lease, lockDelay ends in 59m", reserved: "1 reservation (a hold or a ticket)" }
    for (const [key, note] of Object.entries(notes)) {
      await Promise.all([shows(page, key, note), shows(page, key, / pid \d+ \((expired|reserved)\)$/)])
      assert.include((await runCli(server.url, ["ls", `shut/${key}`])).stdout, note)
      await openDialog(page, key)
      if (key === "delayed") {
        await press(page, "Ask to stop").then(() => says(page, "Asking does not end 1 expired lease"))
        assert.notInclude(await page.getByRole("status").innerText(), "Asked")
      }
      await press(page, "Force")
      await says(page, "Took the key from 1 holder.").then(() => press(page, "Close"))
      assert.isEmpty(await namesOf(`shut/${key}`))
    }
  })

  it("It acts while six more tabs are open", async () => {
    const { holder, page, url } = await boardWith("tabs", "holder")
    for (let i = 0; i < 6; i++) await open(url)
    await page.bringToFront()
    await openDialog(page, "tabs").then(() => press(page, "Ask to stop"))
    await Promise.all([holder.ended, says(page, "Asked 1 holder")])
  })

  it("Enter, pressed twice, opens and closes the dialog", async () => {
    const { page } = await boardWith("enter", "holder")
    const posts: Array<string> = []
    page.on("request", (request) => request.method() === "POST" && posts.push(request.url()))
    await rowOf(page, "enter").getByRole("button").press("Enter")
    await page.getByRole("dialog").waitFor()
    await page.keyboard.press("Enter")
    await page.getByRole("dialog").waitFor({ state: "hidden" })
    assert.deepStrictEqual([posts, await namesOf("enter")], [[], ["holder"]])
  })

  it("No row moves while the operator aims at one", async () => {
    for (const key of ["aim/b", "aim/c"]) job(key, "holder")
    const page = await open((await startBoard("aim/", "--release")).url)
    await shows(page, "aim/b", "holder").then(() => rowOf(page, "aim/c").getByRole("button").hover())
    for (const key of ["aim/a", "aim/c"]) job(key, "another")
    await Promise.all([shows(page, "aim/c", "queue seen"), shows(page, "aim/a", "another")])
    await page.mouse.down().then(() => page.mouse.up())
    await page.getByRole("heading", { name: "Release aim/c?" }).waitFor()
    await press(page, "Close").then(() => page.mouse.move(0, 0))
    await waitFor(async () => (await keysOf(page)).join() === "aim/c,aim/a,aim/b")
  })

  it("It works when the new address of a restarted board is opened in the same tab", async () => {
    const port = String(await freePort())
    const { cli, holder, page } = await boardWith("restarted", "holder", "--port", port)
    cli.kill("SIGTERM")
    await cli.ended
    await page.goto((await startBoard("restarted", "--release", "--port", port)).url)
    await page.getByRole("alert").waitFor({ state: "hidden" })
    await openDialog(page, "restarted").then(() => press(page, "Ask to stop"))
    await Promise.all([holder.ended, says(page, "Asked 1 holder")])
  })

  it("It works on a cluster", async () => {
    const scope = Effect.runSync(Scope.make())
    onTestFinished(() => Effect.runPromise(Scope.close(scope, Exit.void)))
    const url = `redis+cluster://${addressesOf((await Effect.runPromise(Scope.provide(clustered(), scope))).primaries)}`
    await using cluster = DlockPromise.make({ url })
    // Each primary has one of these.
    const handles = await Promise.all([..."abc"].map((tag) => cluster.acquire(`{${tag}}key`)))
    await recordCronJob(url)
    const page = await open((await startBoardAt(url, "--release")).url)
    assert.deepStrictEqual(await keysOf(page), ["{a}key", "{b}key", "{c}key", "yearly"])
    await openDialog(page, "{b}key").then(() => press(page, "Force"))
    await shows(page, "{b}key", "free").then(() => waitFor(() => handles[1]!.signal.aborted))
    assert.deepStrictEqual(handles.map(({ signal }) => signal.aborted), [false, true, false])
    await Promise.allSettled(handles.map((handle) => handle.release()))
  })

  it("The read-only user sees the keys, and learns why a release fails", async () => {
    const admin = new Redis(server.url)
    await admin.call("ACL", "SETUSER", "viewer", ...viewerRules("secret")).finally(() => admin.disconnect())
    job("viewed", "holder")
    const page = await open((await startBoardAt(server.url.replace("//", "//viewer:secret@"), "--release")).url)
    await openDialog(page, "viewed").then(() => press(page, "Force"))
    await says(page, "permissions of that user")
    assert.deepStrictEqual(await namesOf("viewed"), ["holder"])
  })
})
