import { assert, describe } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { manualJob, rejectionOf, test, untilAborted } from "./support.js"

describe("fanout for promises", () => {
  test("Callers share one run, also with an Effect program", async ({ a, b, following, key, operator }) => {
    const job = manualJob<{ visits: number }>()
    const first = a.fanout(key, job.run)
    await job.started
    const others = [
      ...[a, b].map((locks) => locks.fanout(key, () => ({ visits: 0 }))),
      Effect.runPromise(operator.fanout(key, Effect.succeed({ visits: 0 })))
    ]
    await following(2)
    job.resolve({ visits: 42 })
    assert.deepStrictEqual((await Promise.all([first, ...others])).map(({ visits }) => visits), [42, 42, 42, 42])
  })

  test("The caller whose job threw gets that exception, and the others get a copy", async (setup) => {
    const { a, b, following, key } = setup
    const request: Record<string, unknown> = { authorization: "Bearer secret" }
    request["self"] = request
    const thrown = Object.assign(new RangeError("refused", { cause: new Error("invalid_grant") }), {
      status: 400,
      request
    })
    const job = manualJob()
    const first = rejectionOf(a.fanout(key, job.run))
    await job.started
    const second = rejectionOf(b.fanout(key, () => {}))
    await following(1)
    job.reject(thrown)
    assert.strictEqual(await first, thrown)
    const copy = await second
    assert(copy instanceof Error && copy.cause instanceof Error)
    assert.deepStrictEqual([copy.message, copy.cause.message], ["refused", "invalid_grant"])
    assert.deepStrictEqual({ ...copy }, { name: "RangeError", status: 400 })
  })

  test("`keep` caches results but no exceptions, and `forget` deletes them", async ({ a, b, key }) => {
    let runs = 0
    const ask = (locks: DlockPromise.Instance) =>
      locks.fanout(key, () => ++runs === 1 ? Promise.reject("down") : Promise.resolve({ runs, expiresIn: 60_000 }), {
        keep: (token) => token.expiresIn
      })
    assert.strictEqual(await rejectionOf(ask(a)), "down")
    assert.deepStrictEqual([(await ask(a)).runs, (await ask(b)).runs], [2, 2])
    await b.forget(key)
    assert.strictEqual((await ask(a)).runs, 3)
  })

  test("A cancelled caller rejects at once, and the job is aborted when the last one has left", async (setup) => {
    const { a, key } = setup
    const [job, one, two] = [manualJob(), new AbortController(), new AbortController()]
    const calls = [one, two].map(({ signal }) => rejectionOf(a.fanout(key, job.run, { signal })))
    const signal = await job.started
    one.abort("one")
    assert.strictEqual(await calls[0], "one")
    assert.isFalse(signal.aborted)
    two.abort("two")
    assert.strictEqual(await calls[1], "two")
    await untilAborted(signal)
    job.reject(signal.reason)
    assert.strictEqual(await a.fanout(key, () => "again"), "again")
  })

  test("No second job starts while an aborted one still runs, and its result is discarded", async (setup) => {
    const { a, b, following, key } = setup
    const [job, request] = [manualJob<string>(), new AbortController()]
    const first = rejectionOf(a.fanout(key, job.run, { signal: request.signal, keep: "1 hour" }))
    const signal = await job.started
    request.abort()
    await Promise.all([first, untilAborted(signal)])
    const second = b.fanout(key, () => "second run", { keep: "1 hour" })
    await following(1)
    job.resolve("partial")
    assert.strictEqual(await second, "second run")
  })

  test("A result that is not JSON rejects with a FanoutError that names the path", async ({ a, key }) => {
    const error = await rejectionOf(a.fanout(key, () => ({ at: /a/ })))
    assert(error instanceof DlockPromise.FanoutError)
    assert.match(error.message, /\$\.at .* return JSON/)
  })
})
