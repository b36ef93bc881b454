/** The address of a primary leads to a server that refuses to report its map. */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { commandProxy, refusal } from "../../../support/commandProxy.js"
import { proxyTo, redis, serveLogged } from "../../../support/faults.js"
import type { RedisServer } from "../../../support/redisServer.js"
import { until } from "../../../support/until.js"
import * as Clusters from "./clusters.js"
import { assertUnused, clusterTest, untilWorking } from "./fleet.js"

const host = "127.0.0.1"
const forbidden = "NOPERM this user has no permissions to run this command"
const loading = "LOADING Redis is loading the dataset in memory"
const busy = "BUSY Redis is busy running a script"

/** The error for each command that the server refuses. */
type Refusals = Readonly<Record<string, string>>

const connected = Effect.gen(function*() {
  const primary = (yield* Clusters.cluster(1))[0]!
  const address = yield* proxyTo(primary)
  const natMap = () => ({ host, port: address.port })
  // The ready check of ioredis would hide a server that is loading.
  const cluster = { nodes: [{ host, port: primary.port }], natMap, enableReadyCheck: false }
  const process = yield* serveLogged("", { cluster })
  yield* untilWorking([process])
  const leadTo = (server: RedisServer, refusals: Refusals) =>
    Effect.gen(function*() {
      const refusing = yield* commandProxy(server, (command) => {
        const error = refusals[command[0]!.toLowerCase()]
        return error === undefined ? command : refusal(error)
      })
      address.retarget(refusing.port)
      yield* Clusters.closeConnections(primary, "normal")
    })
  return { primary, address, process, leadTo }
})

const strangers: ReadonlyArray<readonly [what: string, refusals: Refusals, why: string]> = [
  ["is loading its data", { cluster: loading }, loading],
  ["is busy", { cluster: busy }, busy],
  ["forbids the command", { cluster: forbidden }, "does not belong"],
  ["forbids the command, and is busy", { cluster: forbidden, info: busy }, busy]
]

const members = { "the command": { cluster: forbidden }, "INFO too": { cluster: forbidden, info: forbidden } }

describe.concurrent("a server that refuses CLUSTER SLOTS", () => {
  for (const [what, refusals, why] of strangers) {
    clusterTest(`R69: A process does not use a single server that ${what}`, () =>
      Effect.gen(function*() {
        const { address, leadTo, primary, process } = yield* connected
        const stranger = yield* redis
        yield* leadTo(stranger, refusals)
        const failure = Effect.flip(process.dlock.inspect("key"))
        yield* until(() => Effect.runPromise(failure), ({ message }) => message.includes(why))
        assert.isFalse(yield* Effect.isSuccess(process.dlock.once("key")))
        yield* assertUnused(stranger)
        address.retarget(primary.port)
        yield* untilWorking([process])
      }))
  }

  for (const [what, refusals] of Object.entries(members)) {
    clusterTest(`R69: A process stays with its primary if that forbids ${what}`, () =>
      Effect.gen(function*() {
        const { leadTo, primary, process } = yield* connected
        yield* leadTo(primary, refusals)
        yield* untilWorking([process])
      }))
  }
})
