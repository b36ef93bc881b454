/** The listings that people copy first: those at the top of the README, and of each page under Start and Features. */
import * as Effect from "effect/Effect"
import { describe, expect, it } from "vitest"
import { dueTick } from "../support/dueTick.js"
import { waitFor } from "../support/until.js"
import { listingsOf, textOf } from "./listings.js"
import { pages as allPages } from "./recipes/document.js"
import { prepare, redisFor, upstreamFor } from "./running.js"

interface Case {
  readonly caller?: string
  readonly prints: RegExp
  /** What the upstream must have got, in any order. */
  readonly requests?: ReadonlyArray<unknown>
  /** The program is stopped with SIGTERM once it has printed that. */
  readonly keepsRunning?: true
}

const run = (name: string) => `await Effect.runPromise(Effect.provide(listing.${name}, Dlock.layerRedis({ url })))`
const call = (name: string) =>
  `await using locks = DlockPromise.make({ url })\nawait listing.${name}(locks, new AbortController().signal)`
const onSigterm = (stop: string) => ({
  caller: `await once(process, "SIGTERM")\nawait ${stop}`,
  keepsRunning: true as const
})
const [interrupted, shutDown] = ["Effect.runPromise(Fiber.interrupt(listing.fiber))", "listing.shutDown()"].map(
  onSigterm
)

/** By page, in the order of its listings. A string names the test that runs one which is not a whole program. */
const cases: Readonly<Record<string, ReadonlyArray<Case | string>>> = {
  "README.md": [
    { prints: /charging customer 42/ },
    { prints: /^charging customer 42\n$/ },
    { prints: /^the price is 3000\n$/ },
    { prints: /^received Hello\nreceived world\n$/ },
    { prints: /^calling the API\n$/ },
    { ...shutDown, prints: /report for/ }
  ],
  "docs/setup.md": [{ prints: /working/ }, { prints: /^working\n$/ }, {
    caller: "await Effect.runPromise(Effect.scoped(Layer.build(listing.App)))",
    prints: /^.*closing cron jobs\n.*closing server\n.*closing database\n$/
  }],
  "docs/web-servers.md": [{ caller: run("charge"), prints: /charging/ }],
  "docs/frameworks.md": [{
    caller: `await listing.locks.withLock("k", () => console.log("working"))\nawait listing.locks.close()`,
    prints: /^working\n$/
  }],
  "docs/serverless.md": [
    {
      caller: "console.log(await (await listing.GET()).text())\nawait globalThis.locks.close()",
      prints: /^\{"answer":42\}\n$/,
      requests: ["GET /shop.example/price"]
    },
    {
      caller: `await listing.handler("42", { getRemainingTimeInMillis: () => 3_000 })\nawait listing.locks.close()`,
      prints: /^charging 42\n$/
    }
  ],
  "docs/unit-tests.md": [{ prints: /^$/ }],
  "docs/locks.md": [{ prints: /charging/ }, { prints: /^$/, requests: ["POST /payments.example/charges/42"] }],
  "docs/semaphores.md": [
    { prints: /^(.*call \d\n){5}$/ },
    { prints: /^$/, requests: [1, 2, 3, 4, 5].map((n) => `GET /rates.example/${n}`) }
  ],
  "docs/shared-results.md": [{ prints: /^.*loading\n$/ }, { prints: /^$/, requests: ["GET /shop.example/prices/pro"] }],
  "docs/streams.md": [{ prints: /^received Hello\nreceived world\n$/ }, {
    prints: /^received Hello\nreceived world\n$/
  }],
  "docs/cron.md": [
    { ...interrupted, prints: /report for/ },
    { ...shutDown, prints: /report: \{ answer: 42 \}/, requests: [expect.stringContaining("GET /shop.example/sales/")] }
  ],
  "docs/leaders.md": [{ ...interrupted, prints: /polling the outbox/ }, { ...shutDown, prints: /polling the outbox/ }],
  "docs/fencing.md": [{ caller: `${run("withEffect")}\n${call("withPromises")}`, prints: /^(.*writing as \d+\n){2}$/ }],
  "docs/hand-over.md": [
    { caller: run("program"), prints: /shipping/ },
    { caller: call("withPromises"), prints: /^shipping as \d+\n$/ }
  ],
  "docs/http.md": [{
    caller: "console.log(await Effect.runPromise(listing.rates))",
    prints: /^\{ answer: 42 \}\n$/,
    requests: ["GET /rates.example/today"]
  }],
  "docs/databases.md": [],
  "docs/recipes.md": ["recipes/sources/tokens.suite.ts runs the file of this excerpt"],
  "docs/errors.md": [{ caller: run("report"), prints: /reporting/ }, {
    caller: call("report"),
    prints: /^reporting\n$/
  }, { prints: /^.*skipped\n$/ }]
}

const programs = Object.entries(cases).flatMap(([page, all]) =>
  all.flatMap((one, i) =>
    typeof one === "string" ? [] : [{ ...one, name: `${page} ${i + 1}`, code: listingsOf(page)[i]! }]
  )
)

const start = prepare(Object.fromEntries(programs.map((program) => [program.name, program])))

it("Every page under Start and Features has its cases", () => {
  const [tables = ""] = /^### Start$.*?^### Production$/ms.exec(textOf("README.md")) ?? []
  const pages = ["README.md", ...[...tables.matchAll(/^\| \[.*?\]\((.*?)\)/gm)].map(([, page = ""]) => page)]
  expect(Object.keys(cases)).toEqual(pages)
  for (const page of pages) expect(cases[page]!.length > 0, page).toBe(listingsOf(page).length > 0)
})

/** A shutdown has left a tick of the cron listings due, so they need not wait for the night. */
const leftDue = (tick: number) =>
  ({
    schedule: "0 3 * * * Europe/Berlin",
    tick,
    next: tick + 3_600_000,
    state: "Stopped",
    attempt: 0,
    fence: 0
  }) as const

it.for(programs)("$name runs as printed", async ({ code, keepsRunning, name, prints, requests = [] }, context) => {
  const [redis, upstream] = await Promise.all([redisFor(context), upstreamFor(context)])
  if (code.includes(".cron(")) await Effect.runPromise(dueTick(redis, "report", leftDue))
  const worker = start(name, { redis, upstream }, context)
  if (keepsRunning) await waitFor(() => prints.test(worker.output()))
  expect(await (keepsRunning ? worker.kill("SIGTERM") : worker.exited), worker.output()).toEqual({
    code: 0,
    signal: null
  })
  expect(worker.output()).toMatch(prints)
  expect(worker.output()).not.toMatch(/WARN|ERROR|effect-dlock/)
  expect(upstream.requests.sort()).toEqual(requests)
})

describe("No listing gives up mutual exclusion to end a wait", () => {
  const hasMaxHold = (code: string) => /\bmaxHold: (?!Infinity)/.test(code)

  it.for(["README.md", "docs/setup.md", "docs/frameworks.md", "docs/errors.md"])(
    "The first listings of %s set `wait`, and no `maxHold`",
    (page) => {
      for (const code of listingsOf(page).slice(0, cases[page]!.length)) {
        const canWait = !/locks\.(fanout|fanoutStream|cron)\(|Layer\.launch/.test(code) // these acquire no lock
        expect([/\bwait: /.test(code), hasMaxHold(code)], code).toEqual([canWait, false])
      }
    }
  )

  it("A listing has `maxHold` only if its job is an effect, passes its signal on, or is fenced", () => {
    const limited = allPages.flatMap(listingsOf).filter(hasMaxHold)
    const stops = (code: string) =>
      code.includes("DlockPromise") ? /\(\{ signal \}\) =>.*\bsignal\b/s.test(code) : !code.includes("uninterruptible")
    expect(limited.length).toBeGreaterThan(2)
    expect(limited.filter((code) => code.includes("lockLimits") || !(stops(code) || code.includes("fencingToken"))))
      .toEqual([])
  })
})
