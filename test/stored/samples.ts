/** All that a release can leave in Redis for long: how it stores each thing, and what the present sources make of it. */
import * as HttpEdition from "#http-edition"
import * as TestEdition from "#test-edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Redis } from "ioredis"
import assert from "node:assert/strict"
import type * as HttpFanout from "../../src/HttpFanout.js"
import type * as Index from "../../src/index.js"
import { longLimit } from "../support/longLimit.js"
import { startProxy } from "../support/proxy.js"
import { until } from "../support/until.js"

/** A library and its Redis. */
export type Setting = typeof Index & { readonly HttpFanout: typeof HttpFanout; readonly url: string }

type Step<A> = Effect.Effect<A, unknown, Index.Dlock.Dlock | Scope.Scope>

export interface Sample {
  readonly name: string
  /** The first release that can store it. Each recording from then on must have it. */
  readonly since: string
  /** Runs on the recorded release. Text or a number that it returns is the note for `read`. */
  readonly store: (setting: Setting) => Step<unknown>
  /** Runs on the present sources, and gets the release that has made the recording. */
  readonly read: (setting: Setting, note: string, release: string) => Step<unknown>
}

export const isSince = (first: string, release: string): boolean =>
  release.localeCompare(first, "en", { numeric: true }) >= 0

/** The default `metadata` would put the name of a machine into a recording. */
const metadata = "recorder"

export const layerOf = ({ Dlock, url }: Setting, options?: Index.Dlock.Options) =>
  Dlock.layerRedis({ url, ttl: 3_000, commandTimeout: longLimit, metadata, ...options })

const long = "30 days"

const assertAboutLong = (duration: Duration.Duration | undefined, expected = Duration.toMillis(long)): void => {
  const millis = Duration.toMillis(duration ?? Duration.zero)
  assert(expected - 3_600_000 < millis && millis <= expected, `${millis} ms are left of ${expected}`)
}

const reasonOf = <A, R>(effect: Effect.Effect<A, object, R>) =>
  Effect.map(Effect.flip(effect), (error): unknown => Reflect.get(error, "reason"))

const clientOf = (url: string, keyPrefix = "") =>
  Effect.acquireRelease(
    Effect.sync(() => new Redis(url, { keyPrefix })),
    (client) => Effect.sync(() => client.disconnect())
  )

const locks: ReadonlyArray<Sample> = [
  {
    name: "A released lock gives a higher fencing token",
    since: "0.1.0",
    store: ({ Dlock }) => Effect.scoped(Effect.map(Dlock.lock("released"), (lock) => lock.fencingToken)),
    read: ({ Dlock }, fence) =>
      Effect.gen(function*() {
        assert.strictEqual((yield* Dlock.inspect("released")).used, 0)
        assert((yield* Dlock.lock("released")).fencingToken > Number(fence))
      })
  },
  {
    name: "A `hold` keeps its lock, and is listed with its holder",
    since: "0.1.0",
    store: ({ Dlock }) =>
      Dlock.singleton("reserved", Effect.map(Dlock.inspect("reserved"), (seen) => seen.lastFencingToken), {
        hold: long
      }),
    read: ({ Dlock }, fence, release) =>
      Effect.gen(function*() {
        assert.strictEqual(yield* reasonOf(Dlock.once("reserved")), "Held")
        assert.strictEqual(yield* reasonOf(Dlock.lock("reserved", { wait: 200 })), "Timeout")
        const listed = [...yield* Stream.runCollect(Dlock.list({ startsWith: "reserved" }))]
        assert.deepStrictEqual(listed.map(({ key, kind }) => [key, kind]), [["reserved", "lock"]])
        const { holders } = yield* Dlock.inspect("reserved")
        assert.deepStrictEqual(holders.map(({ fencingToken }) => fencingToken), [Number(fence)])
        assertAboutLong(holders[0]?.remaining)
        // Record format 1 is only read.
        if (isSince("4.0.0", release)) assert.strictEqual(yield* Dlock.forceRelease("reserved"), 1)
        else assert.strictEqual(yield* reasonOf(Dlock.forceRelease("reserved")), "Refused")
      })
  },
  {
    name: "Permits stay in use",
    since: "0.1.0",
    store: ({ Dlock }) => Effect.flatMap(Dlock.semaphore("permits", { permits: 3, ttl: long }), ({ take }) => take(2)),
    read: ({ Dlock }, _, release) =>
      Effect.gen(function*() {
        const { permits, used } = yield* Dlock.inspect("permits", "semaphore")
        assert.deepStrictEqual({ permits, used }, { permits: 3, used: 2 })
        const semaphore = yield* Dlock.semaphore("permits", { permits: 3 })
        assert(Option.isNone(yield* semaphore.tryTake(2)))
        // Record format 1 is only read, so all its permits count as held while any is.
        assert.strictEqual(Option.isSome(yield* semaphore.tryTake(1)), isSince("4.0.0", release))
      })
  },
  {
    name: "A reader keeps a writer out",
    since: "0.1.0",
    store: ({ Dlock }) => Effect.flatMap(Dlock.readWriteLock("read", { ttl: long }), ({ read }) => read),
    read: ({ Dlock }) =>
      Effect.gen(function*() {
        assert.strictEqual((yield* Dlock.inspect("read", "readWriteLock")).readers.length, 1)
        const { write } = yield* Dlock.readWriteLock("read", { wait: 200 })
        assert.strictEqual(yield* reasonOf(write), "Timeout")
      })
  },
  {
    name: "A ticket can be adopted",
    since: "4.0.0",
    store: ({ Dlock, Ticket }) =>
      Effect.flatMap(Dlock.lock("ticket", { ttl: long }), (lock) => lock.handOver).pipe(
        Effect.map((ticket) => JSON.stringify(Schema.encodeSync(Ticket.Ticket)(ticket)))
      ),
    read: ({ Dlock, Ticket }, ticket) =>
      Effect.map(
        Dlock.adopt(Schema.decodeUnknownSync(Ticket.Ticket)(JSON.parse(ticket))),
        ({ key }) => assert.strictEqual(key, "ticket")
      )
  },
  {
    name: "The note of a grace is not taken for another program's data",
    since: "4.0.0",
    store: (setting) => afterGrace(setting),
    read: (setting) => Effect.map(afterGrace(setting), (key) => assert.strictEqual(key, "grace"))
  },
  {
    name: "The note of another server begins the default grace",
    since: "4.20.0",
    store: ({ Dlock }) => Dlock.withLock(Effect.void, "noted"),
    read: (setting) =>
      setting.Dlock.inspect("noted").pipe(
        Effect.map(({ grace }) => assert(grace !== undefined)),
        Effect.provide(layerOf(setting, { ttl: 30_000 }))
      )
  },
  {
    name: "The grace covers the longest `ttl` in the note",
    since: "4.21.0",
    store: (setting) =>
      Effect.provide(setting.Dlock.withLock(Effect.void, "k"), layerOf(setting, { prefix: "longest", ttl: 30_000 })),
    read: (setting) =>
      setting.Dlock.inspect("k").pipe(
        Effect.map(({ grace }) => assert(Duration.toMillis(grace ?? Duration.zero) > 10_000)),
        Effect.provide(layerOf(setting, { prefix: "longest" }))
      )
  }
]

const afterGrace = (setting: Setting) =>
  Effect.provide(
    setting.Dlock.withLock(({ key }) => Effect.succeed(key), "grace"),
    layerOf(setting, { graceAfterRestart: 3_000 })
  )

/** A `keyPrefix` moves the usual name of a mark to another slot, so a `Cluster` uses a second name. */
const marks = ([
  ["a plain client", "4.0.0", "", false],
  ["a client with a `keyPrefix`", "4.0.0", "single:", false],
  ["a `Cluster` with a `keyPrefix`", "4.1.0", "cluster:", true]
] as const).map(([kind, since, keyPrefix, isCluster]): Sample => {
  const write = ({ Fencing, url }: Setting, fencingToken: number) =>
    Effect.flatMap(
      clientOf(url, keyPrefix),
      (client) => Fencing.write(Object.assign(client, { isCluster }), { key: "k", fencingToken }, "mark", "SET", "new")
    )
  return {
    name: `The fencing mark of ${kind} rejects an earlier holder`,
    since,
    store: (setting) => Effect.asVoid(write(setting, 2)),
    read: (setting) => Effect.map(reasonOf(write(setting, 1)), (reason) => assert.strictEqual(reason, "Superseded"))
  }
})

const notCached = Effect.succeed("not cached")

const parts = ["two\nlines", { list: [1, "]"] }, new Date(5)]

const results: ReadonlyArray<Sample> = [
  {
    name: "A result is served for as long as its own `keep`",
    since: "0.1.0",
    store: ({ Dlock }) => Dlock.fanout("json", Effect.succeed({ list: [1, "]"] }), { keep: long }),
    read: ({ Dlock }, _, release) =>
      Effect.gen(function*() {
        assert.deepStrictEqual(yield* Dlock.fanout("json", notCached, { keep: long }), { list: [1, "]"] })
        // A result without a recorded `keep` counts as having the longest.
        const keep = Duration.toMillis(isSince("4.0.0", release) ? long : "365 days")
        assertAboutLong((yield* Dlock.inspect("json", "flight")).cached?.freshFor, keep)
      })
  },
  {
    name: "R90: A cancelled job keeps its cached result, and does not affect a later call",
    since: "4.22.0",
    store: ({ Dlock }) =>
      Effect.gen(function*() {
        yield* Dlock.fanout("cancelled", Effect.succeed("cached"), { keep: long })
        yield* Effect.forkChild(Effect.exit(Dlock.fanout("cancelled", Effect.never)))
        yield* Effect.repeat(Dlock.cancel("cancelled"), { until: (wasRunning) => wasRunning })
      }),
    read: ({ Dlock }) =>
      Effect.gen(function*() {
        assert.strictEqual(yield* Dlock.cancel("cancelled"), false)
        assert.strictEqual(yield* Dlock.fanout("cancelled", notCached, { keep: long }), "cached")
        assert.strictEqual(yield* Dlock.fanout("cancelled", notCached), "not cached")
      })
  },
  {
    name: "G121: A cached stream is served part by part, and as an array to a plain `fanout`",
    since: "4.22.0",
    store: ({ Dlock }) => Stream.runDrain(Dlock.fanoutStream("stream", Stream.fromIterable(parts), { keep: long })),
    read: ({ Dlock }) =>
      Effect.gen(function*() {
        const served = Dlock.fanoutStream("stream", Stream.fromEffect(notCached), { keep: long })
        assert.deepStrictEqual([...yield* Stream.runCollect(served)], parts)
        assert.deepStrictEqual(yield* Dlock.fanout("stream", notCached, { keep: long }), parts)
      })
  },
  {
    name: "A result that is not JSON keeps its type",
    since: "4.10.0",
    store: ({ Dlock }) => Dlock.fanout("date", Effect.succeed(new Date(5)), { keep: long }),
    read: ({ Dlock }) =>
      Effect.map(Dlock.fanout("date", notCached, { keep: long }), (date) => assert.deepStrictEqual(date, new Date(5)))
  },
  {
    name: "A failure is served only to a caller that caches failures",
    since: "4.2.0",
    store: ({ Dlock }) => Effect.flip(Dlock.fanout("failure", Effect.fail("no"), { keep: () => long })),
    read: ({ Dlock }, failure) =>
      Effect.gen(function*() {
        assert.strictEqual(yield* Effect.flip(Dlock.fanout("failure", notCached, { keep: () => long })), failure)
        assert.strictEqual(yield* Dlock.fanout("failure", notCached, { keep: long }), "not cached")
      })
  },
  {
    name: "A traced result is served, and its caller links to the span of its job",
    since: "4.0.0",
    store: (setting) => Effect.map(traced(setting, Effect.succeed("traced")), ({ spans }) => spans[0]?.spanId),
    read: (setting, spanId, release) =>
      Effect.map(traced(setting, notCached), ({ result, spans }) => {
        assert.strictEqual(result, "traced")
        // Earlier releases wrote the span in other formats, so their results lose the link.
        assert.deepStrictEqual(spans.map(({ links }) => links), [isSince("4.20.0", release) ? [spanId] : []])
      })
  }
]

const traced = ({ Dlock }: Setting, job: Effect.Effect<string>) =>
  Effect.suspend(() => {
    const spans: Array<{ readonly spanId: string; readonly links: ReadonlyArray<string> }> = []
    return Dlock.fanout("traced", job, { keep: long }).pipe(
      TestEdition.traced((span) => void (span.name === "Dlock.fanout" && spans.push(span))),
      Effect.map((result) => ({ result, spans }))
    )
  })

/** Returns the body that a caller gets, if the origin would respond with `body`. No request leaves the process. */
type Ask = (setting: Setting, method: "GET" | "PUT", url: string, body: string) => Step<string>

const throughClient: Ask = ({ HttpFanout }, method, url, body) =>
  HttpClient.make((request) => Effect.succeed(HttpClientResponse.fromWeb(request, new Response(body)))).pipe(
    HttpFanout.client({ identity: "recorder", keep: long }),
    Effect.flatMap((client) => method === "GET" ? client.get(url) : client.put(url)),
    Effect.flatMap((response) => response.text)
  )

const throughMiddleware: Ask = ({ Dlock, HttpFanout }, method, url, body) =>
  Effect.gen(function*() {
    const app = HttpFanout.middleware({ keep: long })(Effect.succeed(HttpServerResponse.text(body)))
    const handle = HttpEffect.toWebHandler(Effect.provideService(app, Dlock.Dlock, yield* Dlock.Dlock))
    return yield* Effect.promise(async () => (await handle(new Request(url, { method }))).text())
  })

/**
 * A response is found only under the present form of its id, which `servedSince` has introduced. Any other is a miss,
 * and never an error. That includes all responses without the field `stored`. Both sides store one format, so the
 * middleware shows that it is still read.
 */
const responses = ([
  ["a client", throughClient, "4.20.0"],
  ["the middleware", throughMiddleware, "4.2.0"]
] as const).flatMap(([through, ask, servedSince]): ReadonlyArray<Sample> => {
  const [kept, written] = ["https://origin.invalid/kept", "https://origin.invalid/written"] as const
  return [
    {
      name: `A response of ${through} is served under its id until a write`,
      since: "4.0.0",
      store: (setting) => Effect.asVoid(ask(setting, "GET", kept, "old")),
      read: (setting, _, release) =>
        Effect.gen(function*() {
          assert.strictEqual(yield* ask(setting, "GET", kept, "new"), isSince(servedSince, release) ? "old" : "new")
          yield* ask(setting, "PUT", kept, "")
          assert.strictEqual(yield* ask(setting, "GET", kept, "written"), "written")
        })
    },
    {
      name: `A response of ${through} that a write has invalidated is not served`,
      since: "4.1.0",
      store: (setting) => Effect.all([ask(setting, "GET", written, "old"), ask(setting, "PUT", written, "")]),
      read: (setting) => Effect.map(ask(setting, "GET", written, "new"), (body) => assert.strictEqual(body, "new"))
    }
  ]
})

const movedUrl = "https://moved.invalid/list/"

/** Returns the body that a caller gets, if the origin would redirect to `movedUrl`, and the response's URL. */
const askMoved = ({ HttpFanout }: Setting, body: string) =>
  HttpClient.make((request) => {
    const moved = Object.defineProperties(new Response(body), { redirected: { value: true }, url: { value: movedUrl } })
    return Effect.succeed(HttpClientResponse.fromWeb(request, moved))
  }).pipe(
    HttpFanout.client({ identity: "recorder", keep: long }),
    Effect.flatMap((client) => client.get("https://origin.invalid/list")),
    Effect.flatMap((response) =>
      Effect.map(response.text, (text) => [text, HttpEdition.Internals.sourceOf(response).url])
    )
  )

const redirect: Sample = {
  name: "A redirected response is served with its final URL",
  since: "4.21.0",
  store: (setting) => askMoved(setting, "old"),
  read: (setting) => Effect.map(askMoved(setting, "new"), (seen) => assert.deepStrictEqual(seen, ["old", movedUrl]))
}

/** A daily schedule whose tick is a few seconds away. The note has the tick, and then the expression. */
const soon = Effect.sync(() => {
  const time = new Date(Date.now() + 4_000)
  const expression = `${time.getUTCSeconds()} ${time.getUTCMinutes()} ${time.getUTCHours()} * * *`
  return { expression, note: `${time.setUTCMilliseconds(0)} ${expression}` }
})

type Repeats = Pick<Index.Singleton.CronOptions, "recover" | "retry">

/** Returns the runs that start from now on. With `retry`, a first attempt fails. No other run ends. */
const startCron = ({ Singleton }: Setting, key: string, expression: string, repeats: Repeats) =>
  Effect.suspend(() => {
    const runs: Array<{ readonly tick: number; readonly attempt: number }> = []
    const cron = Singleton.cron(key, expression, ({ attempt, scheduledAt }) => {
      runs.push({ tick: scheduledAt.getTime(), attempt })
      return repeats.retry !== undefined && attempt === 1 ? Effect.fail("down") : Effect.never
    }, { ...repeats, maxRun: "1 hour", maxDelay: "1 hour" })
    return Effect.as(Layer.build(cron), runs)
  })

const assertStarts = (key: string, repeats: Repeats, attempt: number): Sample["read"] => (setting, note) =>
  Effect.gen(function*() {
    const [tick, ...fields] = note.split(" ")
    const runs = yield* startCron(setting, key, fields.join(" "), repeats)
    yield* until(() => runs.length, undefined, 20_000)
    assert.deepStrictEqual(runs, [{ tick: Number(tick), attempt }])
  })

/** The tick is still running when the recorder exits. */
const startTick: Sample["store"] = (setting) =>
  Effect.gen(function*() {
    const { expression, note } = yield* soon
    const runs = yield* startCron(setting, "lost", expression, { recover: true })
    return yield* Effect.as(until(() => runs.length), note)
  })

const retry = { times: 1, delay: 2_000 }

const ticks: ReadonlyArray<Sample> = [
  {
    name: "R72: A tick whose job was never called starts without `recover`",
    since: "4.10.0",
    store: (setting) =>
      Effect.gen(function*() {
        const [client, { expression, note }] = [yield* clientOf(setting.url), yield* soon]
        const proxy = yield* Effect.promise(() => startProxy(Number(new URL(setting.url).port)))
        const untilRecord = (pattern: RegExp) =>
          until(() => client.hget("dlock:lock:{uncalled}:cron", "record"), (text) => pattern.test(text ?? ""))
        // The delay lets the shutdown come between the start of the tick in Redis and its confirmation.
        proxy.delay(100)
        yield* startCron(setting, "uncalled", expression, { recover: false }).pipe(
          Effect.andThen(untilRecord(/"Running"/)),
          Effect.scoped,
          Effect.provide(layerOf({ ...setting, url: proxy.url }))
        )
        return yield* Effect.as(untilRecord(/"Stopped".*"fence":0,/), note)
      }),
    read: assertStarts("uncalled", { recover: false }, 1)
  },
  {
    name: "R72: A tick whose process has died restarts with `recover`",
    since: "4.8.0",
    store: startTick,
    read: assertStarts("lost", { recover: true }, 2)
  },
  {
    name: "R88: A pending retry runs",
    since: "4.21.0",
    store: (setting) =>
      Effect.gen(function*() {
        const [client, { expression, note }] = [yield* clientOf(setting.url), yield* soon]
        yield* startCron(setting, "pending", expression, { recover: false, retry })
        yield* until(() => client.hget("dlock:lock:{pending}:cron", "record"), (text) => /"retry":/.test(text ?? ""))
        return note
        // A process that kept running would run the retry itself.
      }).pipe(Effect.scoped),
    read: assertStarts("pending", { recover: false, retry }, 2)
  },
  {
    name: "R88: A retry whose process has died restarts with `recover`",
    since: "4.21.0",
    store: (setting) =>
      Effect.gen(function*() {
        const { expression, note } = yield* soon
        const runs = yield* startCron(setting, "reopened", expression, { recover: true, retry })
        return yield* Effect.as(until(() => runs.length === 2, undefined, 20_000), note)
      }),
    read: assertStarts("reopened", { recover: true, retry }, 3)
  }
]

/** Runs a step in a process that pins its keys. Each sample has its own prefix, so that no other sweeps its pins. */
const pinning = <A>(setting: Setting, prefix: string, step: (client: Redis) => Step<A>): Step<A> =>
  Effect.gen(function*() {
    const client = yield* clientOf(setting.url)
    yield* Effect.promise(() => client.config("SET", "maxmemory", "100mb"))
    yield* Effect.promise(() => client.config("SET", "maxmemory-policy", "volatile-lru"))
    return yield* Effect.provide(step(client), yield* Layer.build(layerOf(setting, { prefix })))
  })

const assertPinned = (client: Redis, prefix: string, key: string, expected: boolean) =>
  Effect.promise(async () => {
    assert.strictEqual(await client.pttl(`${prefix}:${key}`) === -1, expected)
    assert.strictEqual(await client.zscore(`${prefix}:highwater:pins`, `${prefix}:${key}`) !== null, expected)
  })

/** They come last, because they change the policy of the recorder's server. */
const pins: ReadonlyArray<Sample> = [
  {
    name: "R86: A pinned lock stays held, and gets its expiry back with its release",
    since: "4.20.0",
    store: (setting) => pinning(setting, "held", () => setting.Dlock.singleton("k", Effect.void, { hold: long })),
    read: (setting) =>
      pinning(setting, "held", (client) =>
        Effect.gen(function*() {
          assert.strictEqual(yield* reasonOf(setting.Dlock.once("k")), "Held")
          yield* assertPinned(client, "held", "lock:{k}:fence", true)
          assert.strictEqual(yield* setting.Dlock.forceRelease("k"), 1)
          yield* assertPinned(client, "held", "lock:{k}:fence", false)
        }))
  },
  {
    name: "R86: An overdue pin is swept by the use of another lock",
    since: "4.20.0",
    store: (setting) =>
      Effect.gen(function*() {
        // A process that kept running would sweep the pin itself.
        yield* Effect.scoped(
          pinning(setting, "overdue", () => setting.Dlock.singleton("k", Effect.void, { hold: 1_000 }))
        )
        const client = yield* clientOf(setting.url)
        const till = yield* Effect.promise(() => client.zscore("overdue:highwater:pins", "overdue:lock:{k}:fence"))
        yield* Effect.sleep(Number(till) - Date.now())
        yield* assertPinned(client, "overdue", "lock:{k}:fence", true)
      }),
    read: (setting) =>
      Effect.gen(function*() {
        const client = yield* clientOf(setting.url)
        yield* assertPinned(client, "overdue", "lock:{k}:fence", true)
        yield* pinning(setting, "overdue", () => setting.Dlock.withLock(Effect.void, "other"))
        yield* assertPinned(client, "overdue", "lock:{k}:fence", false)
      })
  },
  {
    name: "R72, R86: A tick in a pinned record restarts with `recover`",
    since: "4.20.0",
    store: (setting) =>
      pinning(
        setting,
        "cron",
        (client) => Effect.tap(startTick(setting), () => assertPinned(client, "cron", "lock:{lost}:cron", true))
      ),
    read: (setting, note, release) =>
      pinning(setting, "cron", () => assertStarts("lost", { recover: true }, 2)(setting, note, release))
  }
]

/** A name is the key of its note, so changing it means changing the recordings. */
export const samplesOf = (release: string): ReadonlyArray<Sample> =>
  [...locks, ...marks, ...results, ...responses, redirect, ...ticks, ...pins]
    .filter(({ since }) => isSince(since, release))
