/** What a process says about servers of a cluster that it cannot reach. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { serveCold, serveLogged, test } from "../../../support/faults.js"
import { until } from "../../../support/until.js"
import * as Clusters from "./clusters.js"
import { clusterTest, untilWorking } from "./fleet.js"

const host = "127.0.0.1"

clusterTest(
  "A `natMap` that throws for one server causes one warning, and spares the others",
  () =>
    Effect.gen(function*() {
      const members = yield* Clusters.cluster(2)
      const unknown = new Set([`${host}:${members[1]!.port}`])
      const natMap = (announced: string) => {
        if (unknown.has(announced)) throw new Error("no route")
        return null
      }
      const process = yield* serveLogged("", { cluster: { nodes: [{ host, port: members[0]!.port }], natMap } })
      const gets = (key: string) => Effect.isSuccess(process.dlock.withLock(Effect.void, key))
      yield* until(() => Effect.runPromise(gets("{b}key")))
      assert.isFalse(yield* gets("{a}key"))
      unknown.clear()
      yield* untilWorking([process])
      const warning = `\`natMap\` threw for ${host}:${members[1]!.port}: no route`
      assert.lengthOf(process.lines.filter(({ text }) => text.includes(warning)), 1)
    })
)

test("The error of a failed connection names the server that failed, and not the next one", () =>
  Effect.gen(function*() {
    const nodes = [{ host, port: yield* Clusters.newPort }, { host, port: yield* Clusters.newPort }]
    const { dlock } = yield* serveCold("", { cluster: { nodes } })
    const failure = Effect.flip(dlock.inspect("key"))
    const { message } = yield* until(() => Effect.runPromise(failure), ({ message }) => /ECONNREFUSED/.test(message))
    assert.match(message, /cannot connect to Redis at (\S+): connect ECONNREFUSED \1/)
  }))
