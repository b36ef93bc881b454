/** One key in use as several kinds of lock. */
import { assert, it } from "@effect/vitest"
import { redisUrl } from "../../support/needs.js"
import { runCli, startCli } from "./support.js"

const url = redisUrl()

it("`dlock run` warns when its key is in use as another kind, and runs anyway", async () => {
  const reader = startCli(url, ["run", "cli/other-kind", "--read", "--", "sh", "-c", "echo reading; exec sleep 60"])
  await reader.printed
  const run = (...flags: ReadonlyArray<string>) => runCli(url, ["run", "cli/other-kind", ...flags, "--", "echo", "ran"])
  const [plain, same] = await Promise.all([run(), run("--read")])
  assert.deepStrictEqual([plain.code, plain.stdout], [0, "ran\n"])
  assert.match(
    plain.stderr,
    /^dlock: warning: "cli\/other-kind" is also in use as a read-write lock.* a plain lock\..*\n$/
  )
  assert.notInclude(same.stderr, "in use as a read-write lock")
  assert.deepStrictEqual(await run("--read"), { code: 0, stdout: "ran\n", stderr: "" })
  reader.kill("SIGTERM")
  await reader.ended
})

it.each(["", "null", "1.5", "9007199254740993"])("`dlock release --token '%s'` is a mistake", async (token) => {
  const { code, stderr } = await runCli(url, ["release", "cli/token", "--force", "--token", token])
  assert.strictEqual(code, 2)
  assert.include(stderr, "--token")
})
