/** Servers that belong to somebody else, but accept the application's user and would grant it every lock. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Random } from "../../simulation/random.js"
import type { RedisServer } from "../../support/redisServer.js"
import { redisWith } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { ask } from "../servers/topologies.js"
import { user } from "./topology.js"

/** Prepares one of the strangers to answer at the port. */
export type StrangerFor = (port: number, random: Random) => Effect.Effect<RedisServer>

const allSlots = Array.from({ length: 16_384 }, (_, slot) => slot)

/** Starts another cluster, whose only node has all slots, and a Redis without a cluster. */
export const strangers = (rights: ReadonlyArray<string>): Effect.Effect<StrangerFor, never, Scope.Scope> =>
  Effect.gen(function*() {
    const args = ["--user", user.username, ...rights]
    const plain = yield* redisWith({ args })
    // A server without peers does not learn its own address.
    const other = yield* redisWith({
      args: [...args, "--cluster-enabled", "yes", "--cluster-announce-ip", "127.0.0.1"]
    })
    yield* ask(other, (client) => client.call("CLUSTER", "ADDSLOTS", ...allSlots))

    return (port, random) =>
      random.chance(0.25) ? Effect.succeed(plain) : ask(other, async (client) => {
        // Its map then shares one address with ours.
        await client.config("SET", "cluster-announce-port", port)
        await waitFor(async () => /cluster_state:ok/.test(await client.cluster("INFO")), 20_000)
        return other
      })
  })
