/** G108: with `localErrors`, promise callers get what a job has thrown, and not a copy. */
import { assert } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import { setTimeout } from "node:timers/promises"
import type { Setup } from "./support.js"
import { manualJob, rejectionOf, test } from "./support.js"

class NotFound extends Error {
  readonly response = { status: 404 }
}

type Options = DlockPromise.FanoutOptions<unknown>

const local: Options = { localErrors: true }

/** The job of `a` throws `first`, and that of `b` would throw `second`. Two callers wait in each process. */
const throwing = async (setup: Setup, [first, second]: ReadonlyArray<unknown>, lead: Options, follow: Options) => {
  const { a, b, following, key } = setup
  const job = manualJob()
  let runs = 0
  const own = () => {
    runs++
    throw second
  }
  const leader = rejectionOf(a.fanout(key, job.run, lead))
  await job.started
  const others = [a, b, b].map((locks) => rejectionOf(locks.fanout(key, own, follow)))
  await following(1)
  // A call in the job's last millisecond may have come after its end, so it would start a run of its own (G19).
  await setTimeout(3)
  job.reject(first)
  assert.strictEqual(await leader, first)
  const [here, ...there] = await Promise.all(others)
  return { here, there, runs }
}

const values: Readonly<Record<string, () => unknown>> = {
  "an error": () => new NotFound(),
  "an error of the library": () => new DlockPromise.FanoutError({ id: "other", reason: "Refused", cause: "full" }),
  "a `Response`": () => new Response(null, { status: 404 }),
  "a plain object": () => ({ name: "NotFound", message: "no row" }),
  "a string": () => randomUUID(),
  "`undefined`": () => undefined
}

for (const [name, make] of Object.entries(values)) {
  test(`G108: Each process's callers get ${name} as it was thrown there`, async (setup) => {
    const thrown = [make(), make()]
    const { here, runs, there } = await throwing(setup, thrown, local, local)
    assert.strictEqual(here, thrown[0])
    for (const error of there) assert.strictEqual(error, thrown[1])
    assert.strictEqual(runs, 1)
  })
}

test("G108: The option works without it in the job's caller, with `keep`, and as text", async (setup) => {
  const thrown = [new NotFound(), new NotFound()]
  const cached = { keep: () => "1 hour" as const, stale: "1 hour" } as const
  const { here, there } = await throwing(setup, thrown, cached, { ...cached, localErrors: "true" as never })
  assert.deepStrictEqual([here, ...there].map((error) => thrown.indexOf(error as NotFound)), [0, 1, 1])
  assert.strictEqual(await setup.b.fanout(setup.key, () => "new", cached), "new")
})

test("G108: Callers without the option get a copy, with Effect too", async (setup) => {
  const job = manualJob()
  const { a, b, following, key, operator } = setup
  const leader = rejectionOf(a.fanout(key, job.run, local))
  await job.started
  const copies = [
    rejectionOf(b.fanout(key, () => {})),
    Effect.runPromise(Effect.flip(operator.fanout(key, Effect.void)))
  ]
  await following(2)
  job.reject(new NotFound("no row"))
  assert.instanceOf(await leader, NotFound)
  for (const copy of await Promise.all(copies)) {
    assert.notInstanceOf(copy, NotFound)
    assert.propertyVal(copy, "message", "no row")
  }
})

test("G95, G108: A refresh that throws leaves the stale result", async ({ a, b, key }) => {
  const options = { ...local, keep: 10, stale: "1 hour" } as const
  await a.fanout(key, () => "old", options)
  await setTimeout(20)
  assert.strictEqual(await a.fanout(key, () => Promise.reject(new NotFound()), options), "old")
  await a.close()
  assert.strictEqual(await b.fanout(key, () => "new", options), "old")
})

test("A copy has no `isBoom`, which would promise hapi an `output`", async (setup) => {
  const boom = Object.assign(new Error("Not Found"), { isBoom: true, isServer: false, output: { statusCode: 404 } })
  const { here, there } = await throwing(setup, [boom], {}, {})
  for (const copy of [here, ...there]) assert.deepStrictEqual({ ...Object(copy) }, { name: "Error", isServer: false })
})

test("A result that cannot be stored says that its job has run, and what it may return", async ({ a, key }) => {
  const error = await rejectionOf(a.fanout(key, () => ({ rows: [], parse: () => {} })))
  assert.match(String(error), /\$\.parse .*The job has run, and a retry runs it again\. .*JSON.*dates, bigints, bytes/)
})
