/** The urls of docs/cli.md that lead to several servers, with TLS and a password that a url must encode. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { inject } from "vitest"
import { DlockPromise } from "../../../src/index.js"
import { plainCron } from "../../support/plainCron.js"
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

/** Starts cron jobs, whose keys are on all primaries of a cluster, and waits until `dlock cron` lists them. */
const listCronJobs = (url: string) =>
  Effect.gen(function*() {
    const locks = DlockPromise.make({ url })
    yield* Effect.addFinalizer(() => Effect.promise(() => locks.close()))
    for (const key of "cba") locks.cron(key, "@yearly", () => {}, plainCron)
    yield* until(() => runCli(url, ["cron"]), ({ stdout }) => /^KEY.*\na .*\nb .*\nc .*\n$/.test(stdout))
  })

describe("dlock", () => {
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
