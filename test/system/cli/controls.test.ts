/** Keys and metadata come from other programs, so no command lets them control the terminal. */
import { assert, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import { randomUUID } from "node:crypto"
import { onTestFinished } from "vitest"
import { redisUrl } from "../../support/needs.js"
import { plainCron } from "../../support/plainCron.js"
import { waitFor } from "../../support/until.js"
import { runCli, startCli } from "./support.js"

/** ESC, DEL, CSI, a change of direction, a line separator, and an invisible character above U+FFFF. */
const text = "a\x1b\x7f\x9b\u202e\u2028\u{e0041}z"

const hasControls = (output: string): boolean => /[\p{Cc}\p{Cf}\p{Zl}]/u.test(output.replaceAll("\n", ""))

const setUp = () => {
  const prefix = randomUUID()
  const locks = DlockPromise.make({ url: redisUrl(), prefix, metadata: text })
  onTestFinished(() => locks.close())
  return { locks, options: { env: { DLOCK_PREFIX: prefix } } }
}

it("No command prints control characters from a key or from metadata, and JSON keeps their meaning", async () => {
  const { locks, options } = setUp()
  await using _ = await locks.acquire(text)
  await locks.fanout(text, () => 1, { keep: "1 minute" })
  locks.cron(text, "0 3 1 1 *", () => {}, plainCron)
  const run = (...args: ReadonlyArray<string>) => runCli(redisUrl(), args, options)
  await waitFor(async () => (await run("cron")).stdout !== "")

  const commands = [
    ["ls"],
    ["top"],
    ["cron"],
    ["inspect", text],
    ["cancel", text],
    ["forget", text],
    ["release", `${text}?`],
    ["run", text, "--wait", "0", "--", "true"],
    ["run", text, "--permits", "2", "--", "true"],
    ["ls", "one", text]
  ]
  for (const [command, ...args] of commands) {
    for (const { stderr, stdout } of await Promise.all([run(command!, ...args), run(command!, "--json", ...args)])) {
      assert.match(stdout + stderr, /a\\u.*z/, command)
      assert.isFalse(hasControls(stdout + stderr), JSON.stringify(stdout + stderr))
    }
  }
  const { holders: [{ metadata }], key } = JSON.parse((await run("inspect", text, "--json")).stdout)
  assert.deepStrictEqual([key, metadata], [text, text])
})

it("`dlock run` escapes the key of a lost lock, but leaves its command's output alone", async () => {
  const { locks, options } = setUp()
  const cli = startCli(redisUrl(), ["run", text, "--", "sh", "-c", `printf %s "$0"; exec sleep 60`, text], options)
  await cli.printed
  await locks.forceRelease(text)
  const { stderr, stdout } = await cli.ended
  assert.strictEqual(stdout, text)
  assert.match(stderr, /The lock on "a\\u.*z" was lost/)
  assert.isFalse(hasControls(stderr), JSON.stringify(stderr))
})
