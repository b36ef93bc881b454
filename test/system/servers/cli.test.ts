/** The urls of docs/cli.md that lead to several servers, with TLS and a password that a url must encode. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { inject } from "vitest"
import { DlockPromise } from "../../../src/index.js"
import { until } from "../../support/until.js"
import { runCli } from "../cli/support.js"
import { addressesOf, certificate, clustered, watched } from "./topologies.js"

const args = ["--user", "app", "on", ">p@ss/%", "~*", "&*", "+@all"]
const user = `app:${encodeURIComponent("p@ss/%")}`

/** Acquires a lock at the url, and lists it while it is held. */
const lockAt = (url: string, ca: string) =>
  Effect.promise(async () => {
    const listing = ["--", process.execPath, inject("cli"), "ls", "--json"]
    const { stderr, stdout } = await runCli(url, ["run", "several/servers", ...listing], {
      env: { NODE_EXTRA_CA_CERTS: ca }
    })
    assert.strictEqual(stderr, "")
    assert.strictEqual(JSON.parse(stdout).key, "several/servers")
  })

/** The warnings of `dlock` at the url, and whether it finds the lock that a `dlock` at the other url holds. */
const beside = (url: string, other: string) =>
  Effect.promise(async () => {
    const listing = ["env", `REDIS_URL=${url}`, process.execPath, inject("cli"), "ls", "--json"]
    const { code, stderr, stdout } = await runCli(other, ["run", "beside", "--", ...listing])
    assert.strictEqual(code, 0, stderr)
    return { finds: stdout.includes("beside"), warnings: stderr.match(/^dlock: warning: .*/gm) ?? [] }
  })

/** Asserts that `dlock` prints one warning for the url, and has the same keys as without a warning at the other. */
const warns = (url: string, words: RegExp, unambiguous: string) =>
  Effect.map(beside(url, unambiguous), ({ finds, warnings }) => {
    assert.isTrue(finds, url)
    assert.lengthOf(warnings, 1, url)
    assert.match(warnings.join(), words)
  })

/** Starts cron jobs, whose keys are on all primaries of a cluster, and waits until `dlock cron` lists them. */
const listCronJobs = (url: string) =>
  Effect.gen(function*() {
    const locks = DlockPromise.make({ url })
    yield* Effect.addFinalizer(() => Effect.promise(() => locks.close()))
    for (const key of "cba") locks.cron(key, "@yearly", () => {})
    yield* until(() => runCli(url, ["cron"]), ({ stdout }) => /^KEY.*\na .*\nb .*\nc .*\n$/.test(stdout))
  })

describe("dlock", () => {
  it.live("`dlock` warns of what a sentinel URL means since 4.2, and the advised URL has the same keys", () =>
    Effect.gen(function*() {
      const { name, sentinels } = yield* watched({})
      const url = `redis+sentinel://${addressesOf(sentinels)}/${name}`
      yield* warns(`${url}?db=3`, /`db`.*\/name\/3 /, `${url}/3`)
      yield* warns(`${url}?database=3`, /`database`.*\/name\/3 /, `${url}/3`)
      yield* warns(`${url}/0?db=3`, /ignored: `db`/, url)
      const prefixed = `${url}?keyPrefix=app:`
      yield* warns(prefixed, /`keyPrefix`.*valkey\+sentinel:/, prefixed.replace("redis", "valkey"))
      assert.isFalse((yield* beside(prefixed, url)).finds)
    }))

  it.live("`dlock` warns of the `keyPrefix` of a cluster URL, and ignores its database", () =>
    Effect.gen(function*() {
      const url = `redis+cluster://${addressesOf((yield* clustered()).primaries)}`
      const prefixed = `${url}?keyPrefix=app:`
      yield* warns(prefixed, /`keyPrefix`.*valkey\+cluster:/, prefixed.replace("redis", "valkey"))
      yield* warns(`${url}/1?db=2`, /ignored: `db`, the end of the path/, url)
    }))

  it.live("`dlock cron` works through sentinels, and on a cluster with a `keyPrefix`", () =>
    Effect.gen(function*() {
      const { name, sentinels } = yield* watched({})
      yield* listCronJobs(`redis+sentinel://${addressesOf(sentinels)}/${name}/1`)
      yield* listCronJobs(`valkey+cluster://${addressesOf((yield* clustered()).primaries)}?keyPrefix=app:`)
    }))

  it.live("`dlock` finds the primary through its sentinels", () =>
    Effect.gen(function*() {
      const tls = yield* certificate
      const sentinelArgs = ["--user", "watcher", "on", ">a+b", "~*", "&*", "+@all"]
      const { name, sentinels } = yield* watched({ tls, args, sentinelArgs })
      const watcher = "sentinelUsername=watcher&sentinelPassword=a+b"
      yield* lockAt(`rediss+sentinel://${user}@${addressesOf(sentinels)}/${name}/1?${watcher}`, tls.file)
    }))

  it.live("`dlock` finds the servers of a cluster", () =>
    Effect.gen(function*() {
      const tls = yield* certificate
      const { primaries } = yield* clustered({ tls, args })
      yield* lockAt(`rediss+cluster://${user}@${addressesOf(primaries.slice(1))}`, tls.file)
    }))
})
