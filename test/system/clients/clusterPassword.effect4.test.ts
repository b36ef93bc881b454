/** The advice of docs/clients.md for a `Cluster` whose password expires. */
import { assert } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import * as Effect from "effect/Effect"
import { Cluster as Cluster6 } from "ioredis"
import { Cluster as Cluster5 } from "ioredis5"
import { test } from "../../support/faults.js"
import { waitFor } from "../../support/until.js"
import { ask, oneEndpoint } from "../servers/topologies.js"

// SAFETY: this test uses only the API that ioredis 5 and 6 have in common.
for (
  const [name, Cluster] of [["ioredis 5", Cluster5 as unknown as typeof Cluster6], ["ioredis 6", Cluster6]] as const
) {
  test(`A \`Cluster\` of ${name} keeps its lock if each of its nodes gets the new password`, () =>
    Effect.gen(function*() {
      const server = yield* oneEndpoint
      let password = "first"
      const setUser = () =>
        ask(server, (admin) => admin.acl("SETUSER", "app", "reset", "on", `>${password}`, "~*", "&*", "+@all"))
      yield* setUser()
      const client = new Cluster([{ host: "127.0.0.1", port: server.port }], {
        redisOptions: { username: "app", password, socketTimeout: 15_000 }
      })
      client.on("error", () => {}).on("+node", (node) => node.options.password = password)
      const locks = DlockPromise.make({ client, ttl: "1 hour" })
      yield* Effect.addFinalizer(() => Effect.promise(() => locks.close().then(() => client.disconnect())))
      const lock = yield* Effect.promise(() => locks.acquire("k"))
      yield* Effect.addFinalizer(() => Effect.promise(() => lock.release()))

      password = "second"
      for (const node of client.nodes()) node.options.password = password
      yield* Effect.andThen(setUser(), ask(server, (admin) => admin.call("CLIENT", "KILL", "USER", "app")))
      yield* Effect.promise(() => waitFor(() => lock.extend().then(() => true, () => false)))
      yield* Effect.promise(() => waitFor(async () => (await locks.health()).isSubscribed))
      assert.isFalse(lock.signal.aborted)
    }))
}
