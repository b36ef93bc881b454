/** How `dlock board` shows keys and their holders. In a real browser. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import type { Locator, Page } from "playwright-core"
import { onTestFinished } from "vitest"
import { startProxy } from "../../support/proxy.js"
import { startRedis } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { runCli, startCli } from "../cli/support.js"
import { boardFixture } from "./boardFixture.js"
import { keysOf, openDialog, rowOf, shows, untilRenewed } from "./boardPage.js"

const { boardWith, hold, job, locks, namesOf, open, permit, run, server, startBoard, startBoardAt } =
  await boardFixture()

const quiet = { info: () => {}, warn: () => {}, error: () => {} }

describe("what the board shows", () => {
  it("The page, its title and the dialog name the Redis, the prefix and the keys, but no credentials", async () => {
    const own = await startRedis({ args: ["--user", "operator", "on", ">s3cret", "~*", "&*", "+@all"] })
    onTestFinished(() => own.stop())
    const url = `redis://operator:s3cret@127.0.0.1:${own.port}/2`
    await using app = DlockPromise.make({ url, prefix: "shop", graceAfterRestart: 0, logger: quiet })
    await using _ = await app.acquire("orders/1")
    const board = await startBoardAt(url, "orders/", "--prefix", "shop", "--kind", "lock", "--release")
    const page = await open(board.url)
    const address = `127.0.0.1:${own.port}`
    const scope = `Keys that start with "orders/" of the kind lock in database 2 at ${address} under the prefix "shop"`
    assert.strictEqual(await page.title(), `${address} · ${scope} · dlock board`)
    await page.getByRole("banner").getByText(scope).waitFor()
    await openDialog(page, "orders/1").then(() => page.getByRole("dialog").getByText(scope).waitFor())
    const changes = await (await fetch(new URL("/changes", board.url))).text()
    assert.notMatch(await page.content() + changes, /operator|s3cret/)
  })

  it("A reservation has its age and its end", async () => {
    await runCli(server.url, ["run", "kept", "--hold", "10m", "--grace-after-restart", "0", "--", "sleep", "2"])
    const page = await open((await startBoard("kept")).url)
    const times = /^([\d.]+) s\s+10 min left$/.exec(await page.getByRole("cell").nth(2).innerText())
    assert.isAtLeast(Number(times?.[1]), 2)
  })

  it("The rows tell of each loss that it counts, also after a restart of Redis", async () => {
    const own = await startRedis()
    onTestFinished(() => own.stop())
    const page = await open((await startBoardAt(own.url)).url)
    const take = (ttl: string) =>
      startCli(own.url, ["run", "pool", "--permits", "4", "--ttl", ttl, "--", "sh", "-c", "echo; exec sleep 60"], {
        env: { DLOCK_GRACE_AFTER_RESTART: "0" }
      })
    const [doomed] = [[take("4s"), take("4s")], take("1m")]
    await shows(page, "pool", "3 of 4")
    await untilRenewed(page, "pool", 2)
    for (const holder of doomed) holder.kill("SIGKILL")
    await page.getByText("1 held, 0 waiting, 2 lost").waitFor()
    await own.restart()
    await page.getByText("0 held, 0 waiting, 2 lost").waitFor()
    await shows(page, "pool", /^lost 2 times, .* ago by /)
  })

  it("When one holder of a busy semaphore is killed, it names that process and counts one loss", async () => {
    for (let i = 0; i < 3; i++) run(Effect.forever(permit("busy", { metadata: "healthy" }, Effect.sleep(150 + 70 * i))))
    const flags = ["--permits", "4", "--ttl", "4s"]
    const doomed = startCli(server.url, ["run", "busy", ...flags, "--", "sh", "-c", "echo started; exec sleep 60"])
    await doomed.printed
    const page = await open((await startBoard("busy")).url)
    await untilRenewed(page, "busy")
    doomed.kill("SIGKILL")
    await shows(page, "busy", new RegExp(`^lost .* ago by .* pid ${doomed.pid}$`))
    await page.getByText(/held, \d+ waiting, 1 lost/).waitFor()
  })

  it("60 ms from Redis, no job is lost that ends just before its `hold`, `extend` or unrenewed lease", async () => {
    const proxy = await startProxy(server.port)
    onTestFinished(proxy.close)
    proxy.delay(30)
    const page = await open((await startBoardAt(proxy.url, "near/")).url)
    const jobs = Array.from({ length: 18 }, (_, i) => Effect.sleep(6_000 + 100 * i)).flatMap((work, i) => [
      run(Dlock.singleton(`near/hold/${i}`, work, { ttl: 3_000, hold: 8_000 })),
      run(Dlock.withLock(work, `near/unrenewed/${i}`, { ttl: 8_000, renew: false })),
      run(
        Dlock.lock(`near/extended/${i}`, { ttl: 4_000, renew: false }).pipe(
          Effect.flatMap((lock) => Effect.delay(lock.extend(8_000), 2_000)),
          Effect.andThen(work)
        )
      )
    ])
    await page.getByText("54 held").waitFor()
    await Promise.all(jobs.map(({ ended }) => ended))
    assert.match(await page.getByText(/^0 held/).innerText(), /, 0 lost,/)
  })

  /** The texts of a row while the page asks the board several times. */
  const textsOverTime = async (page: Page, key: string) => {
    const texts = new Set<string>()
    for (let i = 0; i < 3; i++) texts.add(await page.waitForRequest(/changes/).then(() => rowOf(page, key).innerText()))
    return texts
  }

  it("While its process is suspended, it tells the time of its data", async () => {
    const { cli, page } = await boardWith("suspended", "holder")
    cli.kill("SIGSTOP")
    await page.getByRole("alert").getByText(/^Data from \d\d:\d\d:\d\d\. The board is not responding/).waitFor()
    const before = await rowOf(page, "suspended").innerText()
    await page.waitForEvent("requestfailed")
    assert.strictEqual(await rowOf(page, "suspended").innerText(), before)
    cli.kill("SIGCONT")
    await page.getByRole("alert").waitFor({ state: "hidden" })
  })

  it("In an outage its timers stop. Afterwards the end of a holder is unknown, and a key is in its grace", async () => {
    const own = await startRedis()
    onTestFinished(() => own.stop())
    const app = DlockPromise.make({ url: own.url, ttl: "30 seconds", metadata: "holder", logger: quiet })
    const [held, waiter] = [await app.acquire("before"), new AbortController()]
    const page = await open((await startBoardAt(own.url)).url)
    await own.kill()
    await page.getByRole("alert").getByText(/^Data from \d\d:\d\d:\d\d\. .*(cannot connect|connection)/).waitFor()
    assert.strictEqual((await textsOverTime(page, "before")).size, 1)

    await own.restart()
    await shows(page, "before", /^end unknown, last seen .* ago: holder$/)
    await page.getByText("0 held, 0 waiting, 0 lost").waitFor()
    await waitFor(() => app.health())
    const waiting = app.acquire("after", { signal: waiter.signal }).catch(() => {})
    await Promise.all([shows(page, "after", /^grace period ends in \d+s$/), shows(page, "after", "nobody")])
    assert.match((await runCli(own.url, ["ls"])).stdout, /after {2}grace period ends in \d+s\n/)
    waiter.abort()
    await Promise.allSettled([waiting, held.release()]).then(() => app.close())
  })

  it("After a quick restart the end of a holder is unknown too, and it claims no grace that is turned off", async () => {
    const own = await startRedis()
    onTestFinished(() => own.stop())
    await using app = DlockPromise.make({ url: own.url, metadata: "holder", graceAfterRestart: 0, logger: quiet })
    const before = await app.acquire("before")
    const { cli, url } = await startBoardAt(own.url)
    const page = await open(url)
    // So no poll of the board fails.
    cli.kill("SIGSTOP")
    await own.restart().finally(() => cli.kill("SIGCONT"))
    await shows(page, "before", /^end unknown/)
    const after = await waitFor(() => app.acquire("after"))
    await shows(page, "after", "holder")
    assert.notInclude(await rowOf(page, "after").innerText(), "grace")
    await Promise.allSettled([before.release(), after.release()])
  })

  it("It gives the age of the queue, and claims none for a waiter", async () => {
    const { page } = await boardWith("queued", "holder")
    const cell = rowOf(page, "queued").getByRole("cell").nth(3)
    const first = job("queued", "A")
    await cell.getByText("1", { exact: true }).waitFor()
    job("queued", "B")
    await cell.getByText("2", { exact: true }).waitFor().then(first.stop)
    await waitFor(async () => /^1\s+queue seen for [\d.]+ s$/.test(await cell.innerText()))
  })

  it("Keys that differ in blanks or invisible characters look different, as in `dlock ls`", async () => {
    const keys = ["x y", "x  y", "x y ", "x\u00a0y", "x\u200by", "x\u202ey", "x\\u{202e}y", "x\u3164y"]
    const shown = [
      "x y",
      "x \\u{20}y",
      "x y\\u{20}",
      "x\\u{a0}y",
      "x\\u{200b}y",
      "x\\u{202e}y",
      "x\\u{5c}u{202e}y",
      "x\\u{3164}y"
    ]
    for (const key of keys) job(key, "by\u202e")
    await waitFor(async () => (await Promise.all(keys.map((key) => namesOf(key)))).flat().length === keys.length)
    const page = await open((await startBoard("x")).url)
    assert.sameMembers(await keysOf(page), shown)
    assert.strictEqual(await page.getByText("by\\u{202e}").count(), keys.length)
    const { stdout } = await runCli(server.url, ["ls", "x"])
    for (const key of shown) assert.include(stdout, `  ${key}  (by\\u{202e})`)
  })

  it("It sorts by key, names a writer, finds each text, and says if a filter or the board is empty", async () => {
    const writing = Effect.flatMap(Dlock.readWriteLock("sorted/a"), (lock) => lock.withWrite(Effect.never))
    for (const work of [writing, permit("sorted/b", { metadata: "encoder" })]) run(work)
    for (const name of ["holder", "waiter"]) job("sorted/c", name)
    const page = await open((await startBoard("sorted/")).url)
    await waitFor(async () => (await keysOf(page)).join() === "sorted/c,sorted/a,sorted/b")
    await page.getByLabel("Sort by").selectOption("key")
    assert.deepStrictEqual(await keysOf(page), ["sorted/a", "sorted/b", "sorted/c"])
    const found = { "read-write lock": "a", "1 writer": "a", "1 of 4": "b", "Encoder": "b", "queue seen": "c" }
    for (const [text, key] of Object.entries(found)) {
      await page.getByLabel("Filter").fill(text)
      assert.deepStrictEqual(await keysOf(page), [`sorted/${key}`])
    }
    // Only the tooltips have this.
    await page.getByLabel("Filter").fill("fencing token")
    await page.getByText("No key matches the filter.").waitFor()
    const empty = await open((await startBoard("--prefix", "wrong")).url)
    await empty.getByText(/^Found nothing .*"wrong".* has locks under "dlock"/).waitFor()
  })
})

describe("what the board must not hide", () => {
  const pod = "checkout-worker-production-europe-west-7d9f8b6c5d-x2k4p pid 1"

  /** A page whose holders have begun that much earlier. It gets no further reading. */
  const agedBoard = async (key: string, minutes: number) => {
    const { page, url } = await boardWith(key, "holder")
    const reading = await (await fetch(new URL("/changes", url))).text()
    const { readAt }: { readAt: number } = JSON.parse(reading)
    const body = reading.replaceAll(/"from":[\d.]+/g, `"from":${readAt - minutes * 60_000}`)
    await page.route(/changes/, (route) => route.fulfill({ body }))
    await page.reload()
    await shows(page, key, "holder")
    return page
  }

  /** Whether these characters of an element's text are in the window, and no box cuts them off. */
  const isLegible = (locator: Locator, part: string) =>
    locator.evaluate((element, part) => {
      const inner = [element, ...element.querySelectorAll("*")].findLast((one) => one.textContent!.includes(part))!
      const [range, text] = [element.ownerDocument.createRange(), inner.firstChild!]
      const start = text.textContent!.indexOf(part)
      range.setStart(text, start)
      range.setEnd(text, start + part.length)
      const { bottom, left, right, top } = range.getBoundingClientRect()
      return [left + 1, right - 1].every((x) => element.ownerDocument.elementFromPoint(x, (top + bottom) / 2) === inner)
    }, part)

  it("While the pointer rests on a row, it says that it is paused, and leaves no blank line", async () => {
    await locks.runPromise(Dlock.singleton("rest/a", Effect.void, { hold: "1 hour" }))
    const { page } = await boardWith("rest/", "holder")
    const paused = page.getByText("Sorting is paused")
    assert.isFalse(await paused.isVisible())
    await rowOf(page, "holder").hover()
    await locks.runPromise(Dlock.forceRelease("rest/a"))
    for (const name of ["new", "waiter"]) job("rest/b", name)
    await Promise.all([shows(page, "rest/a", "free"), shows(page, "rest/b", "queue seen"), paused.waitFor()])
    const back = job("rest/a", "back")
    await shows(page, "rest/a", "back")
    assert.deepStrictEqual(await keysOf(page), ["rest/", "rest/a", "rest/b"])
    await back.stop().then(() => page.mouse.move(0, 0))
    await waitFor(async () => (await keysOf(page)).join() === "rest/b,rest/,rest/a")
    assert.isFalse(await paused.isVisible())
  })

  it("Held keys come before lost ones, and those before free ones", async () => {
    const freed = job("use/a", "holder")
    job("use/c", "holder")
    const page = await open((await startBoard("use/")).url)
    await shows(page, "use/a", "holder").then(freed.stop)
    run(Effect.andThen(Dlock.lock("use/b", { ttl: "3 seconds", renew: false, lockDelay: "2 seconds" }), Effect.never))
    await Promise.all([
      shows(page, "use/a", "free"),
      shows(page, "use/b", /^lost/).then(() => shows(page, "use/b", "free"))
    ])
    assert.deepStrictEqual(await keysOf(page), ["use/c", "use/b", "use/a"])
  })

  it("A lock that has been held for 20 hours has a full bar", async () => {
    const page = await agedBoard("leader", 20 * 60)
    const [bar, line] = [(await page.locator(".bar").boundingBox())!, (await page.locator(".timeline").boundingBox())!]
    assert.isAtMost(bar.x, line.x)
    assert.isAtLeast(bar.x + bar.width, line.x + line.width)
  })

  it.each([[100, "100 min"], [151, "2 h 31 min"], [45 * 24 * 60, "45 d 0 h"]])(
    "A time of %i minutes is whole in each window",
    async (age, text) => {
      const page = await agedBoard(`aged/${age}`, age)
      assert.strictEqual(await page.getByRole("cell").nth(2).locator("div").textContent(), text)
      for (const width of [400, 760, 1100]) {
        await page.setViewportSize({ width, height: 600 })
        assert.isTrue(await isLegible(page.getByText(text), text), `${width} px`)
      }
    }
  )

  it("The dialog of a key of 700 characters has its buttons in the window", async () => {
    const { page } = await boardWith("long/".repeat(140), "holder")
    await page.setViewportSize({ width: 760, height: 500 })
    await openDialog(page, "long/")
    assert.isTrue(await isLegible(page.getByRole("heading", { name: "Release" }), "Release"))
    for (const name of ["Ask to stop", "Force", "Close"]) {
      assert.isTrue(await isLegible(page.getByRole("button", { name }), name), name)
    }
  })

  it("A long host name keeps its end, as a holder and after a loss", async () => {
    const { page } = await boardWith("pod", pod)
    run(
      Effect.andThen(
        Dlock.lock("pod/lost", { metadata: pod, ttl: 3_000, renew: false, lockDelay: 2_000 }),
        Effect.never
      )
    )
    await shows(page, "pod/lost", /^lost/).then(() => shows(page, "pod/lost", "free"))
    const names = await page.getByText(pod).all()
    assert.lengthOf(names, 2)
    for (const width of [400, 760, 1100]) {
      await page.setViewportSize({ width, height: 600 })
      for (const name of names) assert.isTrue(await isLegible(name, "x2k4p pid 1"), `${width} px`)
    }
  })

  it("Long metadata keeps its beginning too", async () => {
    const metadata = `invoice 4711 ${"of a customer with a long name, ".repeat(6)}attempt 3`
    const { page } = await boardWith("wordy", metadata)
    for (const width of [400, 760, 1100]) {
      await page.setViewportSize({ width, height: 600 })
      for (const part of ["invoice 4711", "attempt 3"]) {
        assert.isTrue(await isLegible(page.getByText(metadata), part), `${part} at ${width} px`)
      }
    }
  })

  it("Metadata that is written from right to left stays in one piece", async () => {
    const metadata = "חשבונית של לקוח עם שם ארוך"
    const { page } = await boardWith("hebrew", metadata)
    assert.strictEqual(await page.getByText(metadata).locator("span").count(), 0)
  })

  it("Emoji stay whole, as in `dlock ls` and `dlock inspect`", async () => {
    const [key, metadata] = ["emoji/❤️🧑‍💻", "🧑‍💻❤️"]
    const { page } = await boardWith(key, metadata)
    assert.deepStrictEqual(await keysOf(page), [key])
    for (const command of ["ls", "inspect"]) {
      assert.match((await runCli(server.url, [command, key])).stdout, new RegExp(`${key}.*${metadata}`, "s"))
    }
  })

  it("A reload keeps the filter, the order and the token", async () => {
    for (const key of ["reload/a&#", "reload/b"]) job(key, "holder")
    const page = await open((await startBoard("reload/", "--release")).url)
    await page.getByLabel("Filter").fill("/a&#")
    await page.getByLabel("Sort by").selectOption("key")
    await page.reload()
    await rowOf(page, "reload/a").getByRole("button").waitFor()
    assert.deepStrictEqual(await keysOf(page), ["reload/a&#"])
    assert.strictEqual(await page.getByLabel("Sort by").inputValue(), "key")
  })

  it("Metadata that differs in blanks or invisible characters looks different, as in `dlock ls`", async () => {
    const shown = { "a b": "a b", "a  b": "a \\u{20}b", " ": "\\u{20}", "\u3164": "\\u{3164}" }
    await Promise.all(Object.keys(shown).map(async (name, i) => onTestFinished(await hold(`blank/${i}`, name))))
    const page = await open((await startBoard("blank/")).url)
    assert.deepStrictEqual(await page.locator("td:nth-child(2)").allTextContents(), Object.values(shown))
    const { stdout } = await runCli(server.url, ["ls", "blank/"])
    for (const name of Object.values(shown)) assert.include(stdout, `(${name})`)
  })

  it("The dialog of a semaphore tells how long each holder has held", async () => {
    run(permit("ages", { metadata: "worker" }))
    const page = await open((await startBoard("ages", "--release")).url)
    await shows(page, "ages", /^([2-9]\.\d|\d\d) s$/)
    run(permit("ages", { metadata: "worker" }))
    await shows(page, "ages", "2 of 4").then(() => openDialog(page, "ages"))
    const ages = [...(await page.getByRole("group").innerText()).matchAll(/held for ([\d.]+) s/g)]
    assert.lengthOf(ages, 2)
    assert.isAbove(Number(ages[0]![1]) - Number(ages[1]![1]), 1)
  })

  it("The filter ignores timers", async () => {
    run(Effect.andThen(Dlock.lock("timer/b", { ttl: 300, renew: false, lockDelay: "1 hour" }), Effect.never))
    for (const name of ["holder", "waiter"]) job("timer/a", name)
    const page = await open((await startBoard("timer/")).url)
    await Promise.all([shows(page, "timer/a", /^queue seen for \d\.\d s/), shows(page, "timer/b", "ends in 59m")])
    for (const [text, keys] of Object.entries({ ".": [], "59m": [], "lockDelay": ["timer/b"] })) {
      await page.getByLabel("Filter").fill(text)
      assert.deepStrictEqual(await keysOf(page), keys)
    }
  })

  it("A button keeps its focus when its row moves", async () => {
    for (const key of ["focus/a", "focus/b"]) job(key, "holder")
    const page = await open((await startBoard("focus/", "--release")).url)
    await rowOf(page, "focus/b").getByRole("button").focus()
    const waiter = job("focus/b", "waiter")
    await waitFor(async () => (await keysOf(page)).join() === "focus/b,focus/a").then(waiter.stop)
    await waitFor(async () => (await keysOf(page)).join() === "focus/a,focus/b")
    assert.strictEqual(await rowOf(page, "focus/b").locator(":focus").count(), 1)
  })

  it("It explains a wrong token", async () => {
    const { page, url } = await boardWith("token", "holder")
    const notice = page.getByText("does not accept the token")
    assert.isFalse(await notice.isVisible())
    await page.goto(url.slice(0, -1)).then(() => notice.waitFor())
    await page.goto(url).then(() => notice.waitFor({ state: "hidden" }))
  })

  it("Its orange text has a contrast of 4.5 to 1, as WCAG asks", async () => {
    const { page } = await boardWith("contrast", "holder")
    const luminanceOf = async (selector: string, property: string) => {
      const color: string = await page.locator(selector).evaluate(
        (element, property) => element.ownerDocument.defaultView!.getComputedStyle(element).getPropertyValue(property),
        property
      )
      const [r, g, b] = color.match(/\d+/g)!.map((value) => Number(value) / 255)
        .map((value) => value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4)
      return 0.2126 * r! + 0.7152 * g! + 0.0722 * b! + 0.05
    }
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme })
      const ratio = await luminanceOf("small.waits", "color") / await luminanceOf("body", "background-color")
      assert.isAtLeast(Math.max(ratio, 1 / ratio), 4.5, colorScheme)
    }
  })
})
