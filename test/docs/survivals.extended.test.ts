/** Where the manual says what a listing survives, the listing goes through that fault, for as long as it really takes. */
import { DlockPromise } from "effect-dlock"
import { Redis } from "ioredis"
import { setTimeout } from "node:timers/promises"
import type { TestContext } from "vitest"
import { describe, expect, it, vi } from "vitest"
import { waitFor } from "../support/until.js"
import { listingsOf, textOf } from "./listings.js"
import { prepare, redisFor, upstreamFor } from "./running.js"

// They wait most of the time.
vi.setConfig({ maxConcurrency: 20, testTimeout: 180_000 })

const edited = (code: string | undefined, from: string | RegExp, to: string) => {
  expect(code).toMatch(from)
  return { code: code!.replace(from, to) }
}

const [withEffect, withPromises] = listingsOf("docs/errors.md")
const whenTold = `process.send("ready")\nawait once(process, "message")\nprocess.disconnect()`
/** It notes its own start, because a busy test hears of that seconds later. */
const longJob = `(console.log("began at " + Date.now()), process.send("start"),
  new Promise((end) => setTimeout(end, 66_000)).then(() => process.send("end")))`
const batch = "Array.from({ length: 200 }, (_, i) => i)"
const lambda = textOf("examples/lambda.ts")
const charge = listingsOf("docs/locks.md")[1]!
const longerTtl = 20_000
const invoker = `const { locks } = listing
const charge = () => (process.send("charging"), once(process, "message"))
const jobs = {
  quick: (key) => locks.withLock(key, () => {}),
  slow: (key) => locks.withLock(key, charge),
  nested: (key) => locks.withLock("outer", () => jobs.slow(key)),
  shared: () => locks.fanout("price", () => 0)
}
const handler = listing.finishing(async (event, { awsRequestId }) => (await jobs[awsRequestId](event), awsRequestId))
process.on("message", async (message) => {
  if (message === "charged") return
  const { awsRequestId, limitMillis } = message
  const from = performance.now()
  const context = { awsRequestId, getRemainingTimeInMillis: () => from + limitMillis - performance.now() }
  const result = await handler("42", context).catch((error) => error.name)
  process.send({ result, millis: performance.now() - from })
})
process.send("ready")`

const start = prepare({
  Effect: {
    code: withEffect!,
    caller: `const told = Effect.promise(async () => { ${whenTold} })
const program = Dlock.health.pipe(Effect.andThen(told), Effect.andThen(listing.report))
await Effect.runPromise(Effect.provide(program, Dlock.layerRedis({ url })))`
  },
  promises: {
    code: withPromises!,
    caller: `await using locks = DlockPromise.make({ url })
await locks.health()
${whenTold}
await listing.report(locks, new AbortController().signal)`
  },
  "README.md": edited(listingsOf("README.md")[1], /console\.log\(.*?\)/, longJob),
  "docs/setup.md": edited(listingsOf("docs/setup.md")[1], /console\.log\(.*?\)/, longJob),
  "batch with Effect": edited(listingsOf("docs/semaphores.md")[0], "[1, 2, 3, 4, 5]", batch),
  "batch with promises": edited(listingsOf("docs/semaphores.md")[1], "[1, 2, 3, 4, 5]", batch),
  lambda: { code: lambda, caller: invoker },
  "lambda with a longer ttl": { ...edited(lambda, "commandTimeout:", `ttl: ${longerTtl}, $&`), caller: invoker },
  charge: { code: charge },
  "charge without a key": edited(charge, `"idempotency-key": "order-7"`, "")
})

const succeeded = { code: 0, signal: null }

describe.concurrent("the listings", () => {
  for (const api of ["Effect", "promises"] as const) {
    for (const fault of ["killed", "frozen"] as const) {
      for (const when of ["before the call", "while the call is queued"] as const) {
        it(`Errors, with ${api}: Redis is ${fault} for 12 s ${when}`, async (context) => {
          const redis = await redisFor(context)
          const worker = start(api, { redis }, context)
          await worker.next((message) => message === "ready", 60_000)
          if (when === "while the call is queued") {
            await using locks = DlockPromise.make({ url: redis.url })
            // Its ticket keeps the key for one `ttl`.
            await (await locks.acquire("report")).handOver()
            worker.send("call")
            await waitFor(async () => (await locks.inspect("report")).waiting === 1)
          }
          await (fault === "killed" ? redis.kill() : redis.freeze())
          if (when === "before the call") worker.send("call")
          await setTimeout(12_000)
          expect(worker.output()).not.toContain("reporting")
          await (fault === "killed" ? redis.restart() : redis.thaw())
          expect(await worker.exited, worker.output()).toEqual(succeeded)
          expect(worker.output().match(/reporting/g)).toHaveLength(1)
        })
      }
    }
  }

  for (
    const [page, prefix, key] of [["README.md", "dlock", "customer:42"], ["docs/setup.md", "shop", "work"]] as const
  ) {
    it(`${page}: a job of 66 s that ignores its signal keeps its lock`, async (context) => {
      const redis = await redisFor(context)
      const worker = start(page, { redis }, context)
      await worker.next((message) => message === "start", 60_000)
      await using locks = DlockPromise.make({ url: redis.url, prefix })
      const grantedAt = await locks.withLock(key, () => Date.now(), { wait: Infinity })
      expect(await worker.exited, worker.output()).toEqual(succeeded)
      expect(grantedAt - Number(/began at (\d+)/.exec(worker.output())?.[1])).toBeGreaterThan(64_000)
    })
  }

  for (const name of ["batch with Effect", "batch with promises"] as const) {
    it(`Semaphores: all items of a ${name} run, although it takes over a minute`, async (context) => {
      const [redis, upstream] = await Promise.all([redisFor(context), upstreamFor(context, () => setTimeout(1_000))])
      const worker = start(name, { redis, upstream }, context)
      expect(await worker.exited, worker.output()).toEqual(succeeded)
      expect(upstream.requests.length > 0 ? upstream.requests : worker.output().match(/call \d+/g)).toHaveLength(200)
    })
  }

  for (const [name, expected] of [["charge", 1], ["charge without a key", 2]] as const) {
    for (const fault of ["a timeout", "a shutdown"] as const) {
      it(`Locks: after ${fault} during a ${name}, a retry makes it ${expected} in all`, async (context) => {
        const charges = new Set<unknown>()
        // The provider is still working on the first request when the second comes.
        const upstream = await upstreamFor(context, ({ headers }) => {
          charges.add(headers["idempotency-key"] ?? Symbol())
          return upstream.requests.length === 1 && new Promise(() => {})
        })
        const redis = await redisFor(context)
        const first = start(name, { redis, upstream }, context)
        await waitFor(() => charges.size > 0, 60_000)
        expect(await (fault === "a timeout" ? first.exited : first.kill("SIGTERM"))).not.toEqual(succeeded)
        await using locks = DlockPromise.make({ url: redis.url })
        await waitFor(async () => (await locks.inspect("customer:42")).used === 0)
        expect(await start(name, { redis, upstream }, context).exited).toEqual(succeeded)
        expect([upstream.requests.length, charges.size]).toEqual([2, expected])
      })
    }
  }
})

describe("Serverless: the Lambda listing", () => {
  const defaultLimit = 3_000
  const advisedLimit = 1_000 * Number(/time limit to (\d+) seconds/.exec(lambda)?.[1])
  const advisedMargin = 1_000 * Number(/`ttl` plus (\d+)/.exec(lambda)?.[1])

  const warmedUp = async (
    context: TestContext,
    limitMillis = defaultLimit,
    name: Parameters<typeof start>[0] = "lambda"
  ) => {
    const redis = await redisFor(context)
    const worker = start(name, { redis }, context)
    const invoke = (awsRequestId: string) => {
      worker.send({ awsRequestId, limitMillis })
      return worker.next((message) => typeof message === "object")
    }
    await worker.next((message) => message === "ready", 60_000)
    expect((await invoke("quick")).result).toBe("quick")
    const invokeDuring = async (fault: () => unknown, id = "slow") => {
      const response = invoke(id)
      await worker.next((message) => message === "charging")
      await fault()
      worker.send("charged")
      return response
    }
    return { invoke, invokeDuring, redis }
  }

  // These run alone, because they measure a time.
  it.for(["kill", "freeze"] as const)(
    "fails within Lambda's default limit after a %s of Redis",
    async (fault, context) => {
      const { invoke, redis } = await warmedUp(context)
      await redis[fault]()
      const { millis, result } = await invoke("quick")
      expect(result).toBe("BackendError")
      expect(millis).toBeLessThan(defaultLimit)
    }
  )

  it("responds within Lambda's default limit if Redis freezes during a short job", async (context) => {
    const { invokeDuring, redis } = await warmedUp(context)
    const { millis, result } = await invokeDuring(() => redis.freeze())
    expect(result).toBe("slow")
    expect(millis).toBeLessThan(defaultLimit)
  })

  it("responds within the limit that it asks for if Redis dies during nested jobs", async (context) => {
    const { invokeDuring, redis } = await warmedUp(context, advisedLimit)
    const { millis, result } = await invokeDuring(() => redis.kill(), "nested")
    expect(result).toBe("nested")
    expect(millis).toBeLessThan(advisedLimit)
  })

  it.for(
    [
      ["lambda", advisedLimit],
      ["lambda with a longer ttl", longerTtl + advisedMargin]
    ] as const
  )(
    "fails within that limit if Redis dies while it waits for another process's job: %s",
    async ([name, limit], context) => {
      const { invoke, redis } = await warmedUp(context, limit, name)
      await using locks = DlockPromise.make({ url: redis.url })
      const inspect = () => locks.inspect("price", "flight")
      locks.fanout("price", ({ signal }) => setTimeout(60_000, 0, { signal })).catch(() => {})
      await waitFor(async () => (await inspect()).leader)
      const response = invoke("shared")
      await waitFor(async () => (await inspect()).followers === 1)
      await redis.kill()
      const { millis, result } = await response
      expect(result).toBe("BackendError")
      expect(millis).toBeLessThan(limit)
    }
  )

  it("fails if Redis has lost the lock during a job that ends before its first renewal", async (context) => {
    const { invokeDuring, redis } = await warmedUp(context)
    const client = new Redis(redis.url)
    context.onTestFinished(() => client.disconnect())
    expect((await invokeDuring(() => client.flushall())).result).toBe("LockLostError")
  })
})
