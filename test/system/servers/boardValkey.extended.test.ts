/** `dlock board` on Valkey. In a real browser. */
import { assert, it } from "@effect/vitest"
import { onTestFinished } from "vitest"
import { startRedis } from "../../support/redisServer.js"
import { ensureTool } from "../../support/tools.js"
import { startCli } from "../cli/support.js"
import { boardFixture } from "./boardFixture.js"
import { openDialog, press, says, shows, untilRenewed } from "./boardPage.js"

const binary = ensureTool("valkey-server")

const { open, startBoardAt } = await boardFixture()

it("On Valkey, the board shows a holder and a waiter, passes the lock on, and notices a loss", async () => {
  const valkey = await startRedis({ binary })
  onTestFinished(() => valkey.stop())
  assert.include(valkey.output(), "Valkey")
  const start = () => startCli(valkey.url, ["run", "job", "--ttl", "4s", "--", "sh", "-c", "echo; exec sleep 60"])
  const holder = start()
  await holder.printed
  const waiter = start()
  const page = await open((await startBoardAt(valkey.url, "--release")).url)
  await page.getByText("1 held, 1 waiting, 0 lost").waitFor()
  await openDialog(page, "job").then(() => press(page, "Ask to stop"))
  await says(page, "Asked 1 holder to stop.").then(() => press(page, "Close"))
  assert.strictEqual((await holder.ended).code, 76)
  await shows(page, "job", `pid ${waiter.pid}`)
  await untilRenewed(page, "job")
  waiter.kill("SIGKILL")
  await shows(page, "job", new RegExp(`^lost .* ago by .* pid ${waiter.pid}$`))
})
