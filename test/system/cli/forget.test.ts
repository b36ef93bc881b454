/** Cached results on the command line. */
import { assert, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import { redisUrl } from "../../support/needs.js"
import { runCli } from "./support.js"

const url = redisUrl()

const run = <A, E>(effect: Effect.Effect<A, E, Dlock.Dlock>) =>
  Effect.runPromise(Effect.provide(effect, Dlock.layerRedis({ url })))

it("`dlock inspect` shows a cached result without its value, and `dlock forget` deletes it", async () => {
  const ask = (value: string) =>
    run(Dlock.fanout("cli/prices", Effect.succeed(value), { keep: "10 minutes", stale: "1 hour" }))
  await ask("secret")
  const [text, json] = await Promise.all(
    [[], ["--json"]].map((flags) => runCli(url, ["inspect", "cli/prices", ...flags]))
  )
  assert.match(
    text!.stdout,
    /^flight "cli\/prices": cached, 0 waiting\n {2}cached result, \S+ old, stale in 9m.*, expires in 1h 9m.*\n$/
  )
  assert.hasAllKeys(JSON.parse(json!.stdout).cached, ["ageMillis", "freshForMillis", "expiresInMillis", "isFailure"])
  assert.notInclude(json!.stdout, "secret")
  const forget = () => runCli(url, ["forget", "cli/prices"])
  assert.deepStrictEqual(await forget(), {
    code: 0,
    stdout: `Deleted the cached result of "cli/prices".\n`,
    stderr: ""
  })
  assert.include(await forget(), { code: 0, stdout: `"cli/prices" has no cached result.\n` })
  assert.strictEqual(await ask("new"), "new")
})

it("`dlock forget` with an empty id is a mistake", async () => {
  const { code, stderr } = await runCli(url, ["forget", ""])
  assert.strictEqual(code, 2)
  assert.include(stderr, "empty")
})
