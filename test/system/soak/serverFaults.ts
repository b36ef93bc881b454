/** Faults of Redis, which affect all processes. They run one at a time, and each ends when its effect completes. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Redis as Client } from "ioredis"
import type { RedisServer } from "../../support/redisServer.js"
import { ask } from "../servers/topologies.js"
import type { World } from "./deployment.js"
import { aWhile, forgetting, replacing } from "./deployment.js"
import { proxyTo, user } from "./topology.js"

export type ServerFault = (world: World, primary: RedisServer) => Effect.Effect<unknown, never, Scope.Scope>

type Command = (client: Client, world: World) => Promise<unknown>

const once = (command: Command): ServerFault => (world, primary) => ask(primary, (client) => command(client, world))

const aWhileOf = (begin: Command, end: Command): ServerFault => (world, primary) =>
  Effect.all([once(begin)(world, primary), aWhile(world), once(end)(world, primary)])

const allow: Command = (client, { servers }) => client.acl("SETUSER", user.username, "reset", ...servers.rights)

const denied = (...rules: ReadonlyArray<string>) =>
  aWhileOf((client) => client.acl("SETUSER", user.username, ...rules), allow)

const lockKey = (part: string) => `dlock:lock:{k:lock}:${part}`

/** Replaces the data of a lock with a list. */
const foreign = (client: Client) =>
  client.multi().del(...["fence", "state", "held", "queue", "alive"].map(lockKey)).lpush(lockKey("state"), "foreign")
    .exec()

/** Demotes the primary for a while to the replica of a server that it cannot reach. */
const demoted: ServerFault = (world, primary) =>
  Effect.scoped(Effect.gen(function*() {
    const unreachable = yield* proxyTo(primary)
    unreachable.refuse()
    yield* aWhileOf(
      (client) => client.replicaof("127.0.0.1", unreachable.port),
      (client) => client.replicaof("NO", "ONE")
    )(world, primary)
  }))

const restart = (keepData: boolean): ServerFault => (world, primary) =>
  Effect.gen(function*() {
    yield* Effect.promise(() => primary.kill())
    if (world.random.chance(0.5)) yield* aWhile(world)
    yield* Effect.promise(() => primary.restart({ keepData }))
  })

export const frozen: ServerFault = (world, server) =>
  Effect.acquireUseRelease(
    Effect.sync(() => server.freeze()),
    () => aWhile(world),
    () => Effect.sync(() => server.thaw())
  )

const forgetful = (fault: ServerFault): ServerFault => (world, primary) => forgetting(world, fault(world, primary))

const killSubscribers = once((client) => client.client("KILL", "TYPE", "PUBSUB"))

export const serverFaults: { readonly [kind: string]: ServerFault } = {
  "Redis: stopped (SIGSTOP)": frozen,
  "Redis: killed and started with its data": restart(true),
  "Redis: killed and started empty": (world, primary) => replacing(world, restart(false)(world, primary)),
  "Redis: FLUSHALL": forgetful(once((client) => client.flushall())),
  "Redis: SCRIPT FLUSH": (_, primary) =>
    Effect.repeat(Effect.andThen(ask(primary, (client) => client.script("FLUSH")), Effect.sleep(20)), { times: 10 }),
  "Redis: CLIENT KILL, commands": once((client) => client.client("KILL", "TYPE", "NORMAL")),
  "Redis: CLIENT KILL, subscribers": killSubscribers,
  "Redis: OOM": aWhileOf(
    (client) => client.config("SET", "maxmemory", "1"),
    (client) => client.config("SET", "maxmemory", "0")
  ),
  "Redis: NOPERM, scripts": denied("-eval", "-evalsha"),
  "Redis: NOPERM, keys": denied("resetkeys", "~foreign:*"),
  "Redis: NOPERM, a command inside scripts": denied("-hset"),
  "Redis: NOPERM, subscribe": (world, primary) =>
    Effect.andThen(killSubscribers(world, primary), denied("-subscribe", "-publish")(world, primary))
}

/** The faults that need a primary which has all keys. */
export const unshardedFaults: { readonly [kind: string]: ServerFault } = {
  "Redis: READONLY": demoted,
  "Redis: WRONGTYPE": forgetful(aWhileOf(foreign, (client) => client.del(lockKey("state"))))
}
