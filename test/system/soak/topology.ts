/** What a round needs to know about the way its servers are set up. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Proxy } from "../../support/proxy.js"
import { startProxy } from "../../support/proxy.js"
import type { RedisServer } from "../../support/redisServer.js"
import type { ProcessFault } from "./processFaults.js"
import type { Program } from "./programs.js"
import type { ServerFault } from "./serverFaults.js"

export interface Topology {
  /** The clients that support it. The processes of a round take them in turn. */
  readonly clients: ReadonlyArray<string>
  readonly start: Effect.Effect<Servers, never, Scope.Scope>
}

/** The running servers. They change their roles only in a fault, so the judge knows when data can have been lost. */
export interface Servers {
  readonly primaries: () => ReadonlyArray<RedisServer>
  /** The ACL rules of the application. */
  readonly rights: ReadonlyArray<string>
  /** Makes the network of one more process. */
  readonly network: (program: Program) => Effect.Effect<Network, never, Scope.Scope>
  readonly serverFaults: { readonly [kind: string]: ServerFault }
  readonly processFaults: { readonly [kind: string]: ProcessFault }
}

/** The proxies through which one process reaches every server. */
export interface Network {
  readonly toRedis: ReadonlyArray<Proxy>
  readonly toSentinels: ReadonlyArray<Proxy>
  /** The options that make a worker use them. */
  readonly options: object
}

export const user = { username: "app", password: "pass" }

/** The ACL rules that docs/operations.md lists for an application. */
export const rights = [
  ...["on", `>${user.password}`, "resetkeys", "~dlock:*", "resetchannels", "&dlock:inbox:*", "-@all"],
  ..."+eval +evalsha +time +info +ping +subscribe +unsubscribe +publish +pubsub|numsub".split(" "),
  ..."+get +set +del +exists +pexpireat +persist +pttl +hget +hmget +hset +hdel +hlen".split(" "),
  ..."+zadd +zrem +zcard +zcount +zscore +zrank +zrange +zrangebyscore".split(" ")
]

/** The arguments of a server that keeps every write, and knows the application's user. */
export const durable = (rights: ReadonlyArray<string>): ReadonlyArray<string> => [
  ...["--appendonly", "yes", "--appendfsync", "always", "--user", user.username],
  ...rights
]

export const proxyTo = ({ port }: Pick<RedisServer, "port">): Effect.Effect<Proxy, never, Scope.Scope> =>
  Effect.acquireRelease(Effect.promise(() => startProxy(port)), (proxy) => Effect.promise(() => proxy.close()))

export const addressOf = ({ port }: { readonly port: number }) => ({ host: "127.0.0.1", port })

/** Leads the addresses that servers announce to their proxies, which are in the same order. */
export const natMapOf = (servers: ReadonlyArray<Pick<RedisServer, "port">>, proxies: ReadonlyArray<Proxy>) =>
  Object.fromEntries(servers.map(({ port }, i) => [`127.0.0.1:${port}`, addressOf(proxies[i]!)]))
