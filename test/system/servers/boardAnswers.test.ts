/** What `dlock board` says about a release, a server and a process is true. In a real browser. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import type { Page } from "playwright-core"
import { onTestFinished } from "vitest"
import { commandProxy } from "../../support/commandProxy.js"
import { redis, redisWith } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { runCli, startCli, viewerRules } from "../cli/support.js"
import { boardFixture } from "./boardFixture.js"
import { openDialog, press, rowOf, shows } from "./boardPage.js"
import { addressesOf, ask, certificate, watched } from "./topologies.js"

const { locks, open, recordCronJob, run, server, startBoard, startBoardAt } = await boardFixture()

const quiet = { info: () => {}, warn: () => {}, error: () => {} }

const forThisTest = <A>(resource: Effect.Effect<A, never, Scope.Scope>): Promise<A> => {
  const scope = Effect.runSync(Scope.make())
  onTestFinished(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  return Effect.runPromise(Scope.provide(resource, scope))
}

/** Presses a button of the dialog, and returns what the dialog then says. */
const answerTo = async (page: Page, name: "Ask to stop" | "Force"): Promise<string> => {
  await press(page, name)
  return page.getByRole("status").filter({ hasText: /\w/ }).innerText()
}

const holdersOf = async (key: string) => (await locks.runPromise(Dlock.inspect(key))).holders

describe("a release", () => {
  it("The read-only user cannot ask a holder to stop, and the board and `dlock release` say so", async () => {
    await Effect.runPromise(ask(server, (admin) => admin.call("ACL", "SETUSER", "viewer", ...viewerRules("secret"))))
    const url = server.url.replace("//", "//viewer:secret@")
    run(Dlock.withLock(Effect.never, "viewed"))
    const page = await open((await startBoardAt(url, "viewed", "--release")).url)
    await openDialog(page, "viewed")
    assert.match(await answerTo(page, "Ask to stop"), /^(?!.*may still be).*permissions of that user\.$/)
    const { code, stderr, stdout } = await runCli(url, ["release", "viewed"])
    assert.deepStrictEqual([code, stdout], [69, ""])
    assert.match(stderr, /PUBLISH to the holder was refused: (?!ERR).*permissions of that user/s)
    assert.lengthOf(await holdersOf("viewed"), 1)
  })

  it("A choice of a working holder does not end its later hold, and the dialog of either says what follows", async () => {
    const finish = Latch.makeUnsafe()
    const job = run(Dlock.singleton("nightly", finish.await, { hold: "10 minutes" }))
    const page = await open((await startBoard("nightly", "--release")).url)
    const warning = page.getByRole("dialog").getByText("can then run again")
    await openDialog(page, "nightly").then(() => warning.waitFor())
    Latch.openUnsafe(finish)
    await job.ended.then(() => shows(page, "nightly", "1 reservation"))
    for (const button of ["Ask to stop", "Force"] as const) {
      assert.match(await answerTo(page, button), /^Nothing was changed, .* left a reservation\.$/)
    }
    assert.deepStrictEqual((await holdersOf("nightly")).map(({ isKept }) => isKept), [true])

    await page.getByRole("button", { name: "Close" }).click()
    await openDialog(page, "nightly").then(() => warning.waitFor())
    assert.strictEqual(await answerTo(page, "Ask to stop"), "Ended 1 reservation.")
    assert.isEmpty(await holdersOf("nightly"))
  })

  it("While Redis hangs, Force says whether it may still be applied", async () => {
    const own = await forThisTest(redis)
    await using app = DlockPromise.make({ url: own.url, ttl: "1 minute", logger: quiet })
    const held = await app.acquire("hung")
    // Loads the script, so that a single command is enough.
    await app.forceRelease("hung", "lock", { fencingToken: 1 })
    const proxy = await forThisTest(commandProxy(own, (command) => {
      if (command.includes(String(held.fencingToken))) process.kill(own.pid, "SIGSTOP")
      return command
    }))
    const page = await open((await startBoardAt(proxy.url, "--release")).url)
    const forceAndResume = () => answerTo(page, "Force").finally(() => process.kill(own.pid, "SIGCONT"))
    await openDialog(page, "hung")

    process.kill(own.pid, "SIGSTOP")
    assert.match(await forceAndResume(), /^Nothing was changed\. /)
    await page.getByRole("alert", { includeHidden: true }).waitFor({ state: "hidden" })
    assert.strictEqual((await app.inspect("hung")).used, 1)

    assert.include(await forceAndResume(), "The release may still be applied.")
    await waitFor(() => held.signal.aborted)
    await Promise.allSettled([held.release()])
  })
})

describe("a server", () => {
  it("After a restart, an empty board, `dlock ls` and `dlock top` tell the grace period", async () => {
    const own = await forThisTest(redis)
    await using app = DlockPromise.make({ url: own.url, ttl: "30 seconds", logger: quiet })
    await app.withLock("before", async () => {})
    const page = await open((await startBoardAt(own.url)).url)
    const notice = new RegExp(`Redis at 127.0.0.1:${own.port} grants no new locks for another \\d+s \\(grace period\\)`)
    assert.notMatch(await page.locator("body").innerText(), notice)
    assert.notMatch((await runCli(own.url, ["ls"])).stderr, notice)
    await own.restart()
    await page.getByText(notice).waitFor()
    await waitFor(async () => (await app.health()).servers[0]?.grace !== undefined)
    for (const command of ["ls", "top"]) assert.match((await runCli(own.url, [command])).stderr, notice)
  })

  const stopsACommand = async (url: string, env: Readonly<Record<string, string>> = {}) => {
    const holder = startCli(url, ["run", "remote", "--", "sh", "-c", "echo started; exec sleep 60"], { env })
    await holder.printed
    const page = await open(/http:\S+/.exec(await startCli(url, ["board", "--release"], { env }).printed)![0])
    await rowOf(page, "remote").getByTitle(`pid ${holder.pid}`).first().waitFor()
    await openDialog(page, "remote")
    assert.include(await answerTo(page, "Ask to stop"), "Asked 1 holder to stop.")
    assert.strictEqual((await holder.ended).code, 76)
    await shows(page, "remote", "free")
    return page
  }

  it("The board works on Sentinel", async () => {
    const { name, sentinels } = await forThisTest(watched({ sentinels: 1 }))
    const url = `redis+sentinel://${addressesOf(sentinels)}/${name}`
    await recordCronJob(url)
    await shows(await stopsACommand(url), "yearly", "no tick yet")
  })

  it("The board works with TLS", async () => {
    const tls = await forThisTest(certificate)
    await stopsACommand((await forThisTest(redisWith({ tls }))).url, { NODE_EXTRA_CA_CERTS: tls.file })
  })
})

describe("a process", () => {
  const permit = (key: string, metadata: string, options: { readonly ttl: number; readonly lockDelay?: number }) =>
    Effect.flatMap(
      Dlock.semaphore(key, { permits: 4, metadata, renew: false, ...options }),
      (semaphore) => Effect.andThen(semaphore.take(1), Effect.never)
    )

  it("A board that starts later names the process of each expired lease, and of a hold", async () => {
    for (const name of ["web-1", "web-2"]) run(permit("late/crashed", name, { ttl: 300, lockDelay: 600_000 }))
    await run(Dlock.singleton("late/done", Effect.void, { hold: "10 minutes", metadata: "cron-1" })).ended
    await waitFor(async () => (await runCli(server.url, ["ls", "late/"])).stdout.includes("2 expired leases"))
    const page = await open((await startBoard("late/")).url)
    await shows(page, "late/crashed", "web-1 (expired), web-2 (expired)")
    await shows(page, "late/done", "cron-1 (reserved)")
  })

  it("Of two holders that die, it names both", async () => {
    const page = await open((await startBoard("both")).url)
    for (const name of ["web-1", "web-2"]) run(permit("both", name, { ttl: 5_000, lockDelay: 600_000 }))
    await shows(page, "both", /^lost .* ago by web-1, web-2$/)
  })
})
