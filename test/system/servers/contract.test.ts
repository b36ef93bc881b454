/** The contracts of the store ports on a cluster, through the library's connections and through a caller's client. */
import * as TestEdition from "#test-edition"
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Cluster } from "ioredis"
import { randomUUID } from "node:crypto"
import type { BackendError } from "../../../src/DlockError.js"
import type { Connection } from "../../../src/internal/redis/driver/driver.js"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import * as Connections from "../../../src/internal/redis/ownClients/ioredis.js"
import { fromClient } from "../../../src/internal/redis/userClients/lentIoredis.js"
import { makeStores } from "../../../src/internal/service.js"
import { keysOf } from "../../store/backends.js"
import type { Backend, Server } from "../../store/clients.js"
import { restartIfSlow } from "../../store/clients.js"
import * as FlightSuite from "../../store/flights/flights.suite.js"
import { cronRecords } from "../../store/suites/cronRecords.suite.js"
import { granting } from "../../store/suites/granting.suite.js"
import { leaving } from "../../store/suites/leaving.suite.js"
import { permits } from "../../store/suites/permits.suite.js"
import { queue } from "../../store/suites/queue.suite.js"
import { refreshing } from "../../store/suites/refreshing.suite.js"
import { steps } from "../../store/suites/stepLimits.suite.js"
import { withdrawing } from "../../store/suites/withdrawing.suite.js"
import { elapse } from "../../support/elapse.js"
import { nextTold } from "../../support/inbox.js"
import { longLimit } from "../../support/longLimit.js"
import type { Clustered } from "./topologies.js"
import { ask, clustered, forget } from "./topologies.js"

const scope = Effect.runSync(Scope.make())
let cluster: Clustered

beforeAll(async () => {
  cluster = await Effect.runPromise(Scope.provide(clustered(), scope))
  // R51: a caller's client sends the text of a script to one server only. On the others, commands could overtake it.
  const scripts = Object.values(Lua).filter((one) => "lua" in one)
  for (const node of cluster.primaries) {
    await Effect.runPromise(ask(node, (client) => Promise.all(scripts.map(({ lua }) => client.script("LOAD", lua)))))
  }
})

afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

const messageMillis = 50

type Connect = Effect.Effect<Connection, BackendError, Scope.Scope>

const seeds = () => cluster.primaries.map(({ port }) => ({ host: "127.0.0.1", port }))

const own: Connect = Effect.suspend(() => Connections.openCluster(seeds(), {}))

const lent: Connect = Effect.acquireRelease(
  Effect.suspend(() => fromClient(new Cluster(seeds()))),
  ({ client }) => Effect.sync(() => client.disconnect())
)

const processOn = (open: Connect, listen: (redis: Connection) => Connect): Server["connect"] =>
  Effect.gen(function*() {
    const ear = yield* Scope.fork(yield* Effect.scope, "sequential")
    const redis = yield* open
    const pubSub = yield* Scope.provide(listen(redis), ear)
    const store = yield* makeStores({
      redis,
      pubSub,
      prefix: "test",
      commandTimeout: Duration.millis(longLimit),
      inboxId: randomUUID()
    })
    assert.deepStrictEqual(yield* nextTold(store.inbox), { _tag: "Subscribed" })
    // One key on each server, so that the store learns every server's time.
    for (const key of ["a", "b", "c"]) yield* store.inspect({ kind: "lock", key })
    // A message travels between servers, so it may arrive after the reply to a PING.
    const probe = Effect.andThen(Effect.sleep(messageMillis), store.probe)
    return { store: { ...store, flights: { ...store.flights, probe }, probe }, deafen: Scope.close(ear, Exit.void) }
  }).pipe(Effect.orDie, TestEdition.silent)

const serverOf = (connect: Server["connect"]): Effect.Effect<Server> =>
  Effect.succeed({
    connect,
    lose: (target) => forget(cluster, keysOf(target))
  })

const clients = {
  "a cluster": processOn(own, () => own),
  "a client of a cluster": processOn(
    lent,
    ({ openAnother }) => openAnother?.("messages") ?? Effect.die("it can open no other")
  )
}

for (const [name, connect] of Object.entries(clients)) {
  const make = serverOf(connect)
  const backend: Backend = {
    make,
    theorem: (name, body, exceptOn) => {
      if (exceptOn !== "a cluster") it.live(name, () => restartIfSlow(body()))
    },
    elapse
  }

  // `reach` is left out. A server of a cluster cannot see all subscribers, so waiters are never passed over.
  for (
    const [theme, theorems] of Object.entries({
      granting,
      refreshing,
      leaving,
      queue,
      permits,
      steps,
      cronRecords,
      withdrawing
    })
  ) {
    describe(`the store on ${name}: ${theme}`, () => theorems(backend))
  }

  FlightSuite.suite(name, make, backend)
}
