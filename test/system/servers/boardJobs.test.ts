/** How `dlock board` shows cron jobs, shared jobs and leases. In a real browser. */
import { assert, it } from "@effect/vitest"
import { Dlock, DlockPromise, Singleton } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import { waitFor } from "../../support/until.js"
import { runCli, startCli } from "../cli/support.js"
import { boardFixture } from "./boardFixture.js"
import { keysOf, openDialog, press, rowOf, says, shows } from "./boardPage.js"

const { boardWith, locks, open, run, server, startBoard } = await boardFixture()

const quiet = { info: () => {}, warn: () => {}, error: () => {} }

it("Cron jobs have the texts of `dlock cron`, failures and pauses come first, and the filter finds them", async () => {
  const start = (key: string, schedule: string, job: Effect.Effect<void, string>) =>
    run(Layer.launch(Singleton.cron(key, schedule, job, { maxRun: "1 minute", recover: false, timeZone: "UTC" })))
  start("cron/a", "0 0 1 1 *", Effect.void)
  start("cron/b", "0 0 1 1 *", Effect.void)
  const failing = start("cron/c", "* * * * * *", Effect.fail("broken"))
  await waitFor(async () => (await locks.runPromise(Singleton.listCrons))[2]?.state === "Failed").then(failing.stop)
  const page = await open((await startBoard("cron/")).url)
  await locks.runPromise(Singleton.pause("cron/b", "1 hour"))
  await page.getByText("3 cron jobs, 1 failed, 1 paused").waitFor()
  await shows(page, "cron/c", "due since")
  assert.deepStrictEqual(await keysOf(page), ["cron/c", "cron/b", "cron/a"])
  const lines = (await runCli(server.url, ["cron"])).stdout.split("\n").filter((line) => line.startsWith("cron/"))
  assert.lengthOf(lines, 3)
  for (const cells of lines.map((line) => line.split(/ {2,}/))) {
    const shown = await rowOf(page, cells[0]!).innerText()
    for (const cell of cells) assert.include(shown, cell === "-" ? "–" : cell)
  }
  for (const [text, key] of Object.entries({ "failed": "cron/c", "paused": "cron/b", "n/a": "cron/a" })) {
    await page.getByLabel("Filter").fill(text)
    assert.deepStrictEqual(await keysOf(page), [key])
  }
})

it("A shared job has a button that cancels only the run that it names, or else the command", async () => {
  const metadata = `checkout ${"of a customer with a long name, ".repeat(6)}attempt 3`
  await using app = DlockPromise.make({ url: server.url, metadata, graceAfterRestart: 0, logger: quiet })
  const hang = ({ signal }: { readonly signal: AbortSignal }) =>
    new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()))
  const first = app.fanout("pay $1", hang).catch(() => "cancelled")
  await waitFor(async () => (await app.inspect("pay $1", "flight")).leader !== undefined)
  run(Dlock.fanout("pay $1", Effect.never))
  const { url } = await startBoard("pay", "--release")
  const readOnly = await open(url.replace(/#.*/, ""))
  for (const text of ["dlock cancel 'pay $1'", "shared job", /^1 process$/]) await shows(readOnly, "pay", text)
  await readOnly.locator(".name").and(readOnly.getByTitle(metadata)).waitFor()
  assert.strictEqual(await readOnly.getByRole("button").count(), 0)
  assert.strictEqual((await fetch(new URL("/cancel", url), { method: "POST" })).status, 403)

  const page = await open(url)
  await openDialog(page, "pay")
  for (const text of ["as in a payment", metadata]) await page.getByRole("dialog").getByText(text).waitFor()
  await press(page, "Cancel the job").then(() => says(page, "Cancelled the shared job."))
  assert.strictEqual(await first, "cancelled")
  await waitFor(async () => (await app.inspect("pay $1", "flight")).leader === undefined)
  const next = run(Dlock.fanout("pay $1", Effect.never))
  await waitFor(async () => (await app.inspect("pay $1", "flight")).leader !== undefined)
  await press(page, "Cancel the job").then(() => says(page, "Nothing was changed"))
  await next.stop()
  assert.isTrue(Exit.hasInterrupts(await next.ended))
})

it("A killed holder shows when its lease ends, and the summary counts reservations", async () => {
  await run(Dlock.singleton("long/done", Effect.void, { hold: "1 hour" })).ended
  const holder = startCli(server.url, ["run", "long/killed", "--hold", "5m", "--", "sh", "-c", "echo; exec sleep 60"])
  await holder.printed
  holder.kill("SIGKILL")
  const page = await open((await startBoard("long/")).url)
  await shows(page, "long/killed", "lease ends in 5 min")
  await page.getByText("1 held, 0 waiting, 0 lost, 1 reserved").waitFor()
})

it("An old loss does not hide a newer end", async () => {
  const page = await open((await startBoard("ends")).url)
  const expire = (metadata: string, lockDelay: number) =>
    run(Effect.andThen(Dlock.lock("ends", { metadata, ttl: 1_500, renew: false, lockDelay }), Effect.never))
  expire("old", 1_500)
  await shows(page, "ends", /^lost .* by old$/)
  expire("new", 0)
  await shows(page, "ends", /^end unknown, last seen .* ago: new\s*lost .* ago by old$/)
})

it("At 360 px, no banner covers the last row", async () => {
  const { cli, page } = await boardWith("narrow", "holder")
  await page.setViewportSize({ width: 360, height: 300 })
  cli.kill("SIGKILL")
  await page.getByRole("alert").waitFor()
  await page.locator("html").evaluate((html) => html.scrollTo(0, html.scrollHeight))
  const row = (await rowOf(page, "narrow").boundingBox())!
  assert.isAtMost(row.y + row.height, (await page.getByRole("alert").boundingBox())!.y)
})
