/** The record of a cron job on the command line. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { connectRedis } from "../../store/backends.js"
import { offerOf } from "../../store/suites/cronRecords.suite.js"
import { clientOf, redis } from "../../support/faults.js"
import { redisUrl } from "../../support/needs.js"
import { runCli } from "./support.js"

const footnote = "* The job was removed or rescheduled, is still running, or has no live process."

it.live("`dlock inspect` shows the record in its text, and its JSON and `dlock ls` stay as they were", () =>
  Effect.gen(function*() {
    const prefix = randomUUID()
    const { store } = yield* connectRedis(redisUrl(), { prefix })
    const printed = (...args: ReadonlyArray<string>) =>
      Effect.promise(async () => (await runCli(redisUrl(), [...args, "--prefix", prefix])).stdout)
    const json = yield* printed("inspect", "nightly", "--json")
    const head = `lock "nightly": free, 0 waiting\ncron "nightly": 0 3 * * * Europe/Berlin\n`
    const next = `  next tick due since 1970-01-01T00:00:20.000Z *\n${footnote}\n`

    yield* store.advance("nightly", offerOf({ tick: 0, state: "New", attempt: 0 }))
    assert.strictEqual(yield* printed("inspect", "nightly"), head + next)
    yield* store.advance("nightly", offerOf({ state: "Succeeded", attempt: 2, before: "Failed", holder: "web-1\n" }))
    assert.strictEqual(
      yield* printed("inspect", "nightly"),
      `${head}  latest tick 1970-01-01T00:00:09.000Z: succeeded, attempt 2\n  ran on web-1\\u{a}\n  the tick before: failed\n${next}`
    )
    assert.strictEqual(yield* printed("inspect", "nightly", "--json"), json)
    assert.notInclude(yield* printed("ls"), "nightly")
  }))

const setup = Effect.gen(function*() {
  const { url } = yield* redis
  const { store } = yield* connectRedis(url, { prefix: "dlock" })
  const cron = (...args: ReadonlyArray<string>) => Effect.promise(() => runCli(url, ["cron", ...args]))
  return { client: yield* clientOf(url), cron, store }
})

const objectsIn = (text: string) => text.trim().split("\n").map((line) => JSON.parse(line))

it.live("`dlock cron` shows a retry while it can still start", () =>
  Effect.gen(function*() {
    const { cron, store } = yield* setup
    const [at, next] = [Date.parse("2099-01-01"), Date.parse("2100-01-01")]
    yield* store.advance("a", offerOf({ state: "Failed", next, retry: { at, until: next - 1 } }))
    yield* store.advance("b", offerOf({ state: "Failed", next, retry: { at: 10_000, until: 20_000 } }))
    assert.match((yield* cron()).stdout, /\na .* failed, retry at 2099-01-01T00:00:00.000Z .*\nb .* failed {2}/)
    const retries = objectsIn((yield* cron("--json")).stdout).map(({ retryAt }) => retryAt)
    assert.deepStrictEqual(retries, ["2099-01-01T00:00:00.000Z", null])
  }))

it.live("`dlock cron` prints a row for each record, sorted by key, with one footnote", () =>
  Effect.gen(function*() {
    const { cron, store } = yield* setup
    assert.match((yield* cron()).stderr, /Found no cron job in database 0 at \S+ under the prefix "dlock"/)
    assert.include(yield* cron("--json"), { code: 0, stdout: "", stderr: "" })
    const next = Date.parse("2100-01-01")
    yield* store.advance("{b}\n", offerOf({ state: "Stopped", fence: 0, holder: "web-2" }))
    yield* store.advance("a/2", offerOf({ state: "Failed", holder: "web-1\n" }))
    // `cron` rejects this zone, but a stored record can have it.
    yield* store.advance("a/1", offerOf({ schedule: "@yearly BST", tick: 0, state: "New", attempt: 0, next }))
    assert.deepStrictEqual((yield* cron()).stdout.split("\n"), [
      "KEY       SCHEDULE   ZONE           LATEST TICK               RESULT           NEXT TICK                             RAN ON",
      "a/1       @yearly    BST            -                         no tick yet      2100-01-01T00:00:00.000Z              -",
      "a/2       0 3 * * *  Europe/Berlin  1970-01-01T00:00:09.000Z  failed           due since 1970-01-01T00:00:20.000Z *  web-1\\u{a}",
      "{b}\\u{a}  0 3 * * *  Europe/Berlin  1970-01-01T00:00:09.000Z  not started yet  due since 1970-01-01T00:00:20.000Z *  -",
      ...["", footnote, ""]
    ])
    assert.notInclude((yield* cron("a/1")).stdout, footnote)
    assert.deepStrictEqual(objectsIn((yield* cron("a/", "--json")).stdout), [
      {
        key: "a/1",
        schedule: "@yearly",
        timeZone: "BST",
        latestTick: null,
        state: "New",
        attempt: 0,
        retryAt: null,
        nextTick: "2100-01-01T00:00:00.000Z",
        isDue: false,
        holder: null
      },
      {
        key: "a/2",
        schedule: "0 3 * * *",
        timeZone: "Europe/Berlin",
        latestTick: "1970-01-01T00:00:09.000Z",
        state: "Failed",
        attempt: 1,
        retryAt: null,
        nextTick: "1970-01-01T00:00:20.000Z",
        isDue: true,
        holder: "web-1\n"
      }
    ])
  }))

it.live("It lists 1,000 jobs, goes on after unreadable records, and writes nothing", () =>
  Effect.gen(function*() {
    const { client, cron, store } = yield* setup
    const keys = Array.from({ length: 1_000 }, (_, i) => `job:${i}`).sort()
    yield* Effect.forEach(keys, (key) => store.advance(key, offerOf()), { concurrency: 50 })
    yield* Effect.flip(store.advance("bad date", offerOf({ next: Number.MAX_SAFE_INTEGER })))
    yield* Effect.promise(() => client.hset("dlock:lock:{bad fields}:cron", { record: "{}" }))
    yield* Effect.promise(() => client.hset("dlock:lock:{bad text}:cron", { record: "?", tick: 1, step: 1, at: 1 }))
    const writes = Effect.promise(async () => /changes_since_last_save:\d+/.exec(await client.info())![0])
    const before = yield* writes
    const { code, stderr, stdout } = yield* cron("--json")
    assert.deepStrictEqual([code, objectsIn(stdout).map(({ key }) => key), yield* writes], [0, keys, before])
    assert.sameMembers(objectsIn(stderr).map(({ key }) => key), ["bad date", "bad fields", "bad text"])
    assert.match((yield* cron("bad t")).stderr, /^dlock: Cannot read the cron job "bad text": .*Delete it\.\n$/)

    yield* Effect.promise(() => client.call("ACL", "SETUSER", "default", "-hmget"))
    assert.include(yield* cron(), { code: 69, stdout: "" })
  }))

it.live("R93: `dlock pause` and `dlock resume` say what they have done, and the listings show the pause", () =>
  Effect.gen(function*() {
    const prefix = randomUUID()
    const { store } = yield* connectRedis(redisUrl(), { prefix })
    const dlock = (...args: ReadonlyArray<string>) =>
      Effect.promise(() => runCli(redisUrl(), [...args, "--prefix", prefix]))
    yield* store.advance("billing", offerOf({ state: "Running" }))

    const paused = yield* dlock("pause", "billing", "--for", "4h")
    const [, until = ""] = /^"billing" is paused until (\S+Z)\. A run has already started/.exec(paused.stdout) ?? []
    assert.closeTo(Date.parse(until) - Date.now(), 4 * 3_600_000, 60_000)
    const shown = yield* Effect.all([dlock("cron"), dlock("inspect", "billing")], { concurrency: 2 })
    for (const { stdout } of shown) {
      assert.isTrue(stdout.includes(`paused until ${until}`) && !stdout.includes(footnote))
    }

    assert.strictEqual((yield* dlock("resume", "billing")).stdout, `Resumed "billing".\n`)
    assert.deepStrictEqual(objectsIn((yield* dlock("resume", "billing", "--json")).stdout), [
      { key: "billing", wasPaused: false }
    ])

    const mistakes = [["biling", "--for", "4h"], ["billing"], ["billing", "--for", "400d"]]
    const errors = yield* Effect.forEach(mistakes, (args) => dlock("pause", ...args), { concurrency: 3 })
    assert.deepStrictEqual(errors.map(({ code }) => code), [2, 2, 2])
    for (const [i, words] of [`no cron job with the key "biling"`, "--for", "--for"].entries()) {
      assert.include(errors[i]?.stderr, words)
    }
  }))
