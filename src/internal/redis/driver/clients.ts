/** The types of the ioredis clients that callers pass, and of the connections that they can use. */
// eslint-disable-next-line @typescript-eslint/ban-ts-comment
/** @ts-ignore ioredis is optional. In a project without it, these types are `any`. */
import type { Cluster, Redis, RedisOptions } from "ioredis"
import type * as Driver from "./driver.js"

/** A caller's client that can run a script. */
export type Evaluating = Pick<Redis, "eval"> | Pick<Cluster, "eval">

export type Client = Redis

export type ClusterClient = Cluster

/**
 * A client or a cluster of ioredis, or of a fork such as iovalkey. Their classes have private members, so only a shape
 * can accept both.
 */
export interface AnyClient {
  readonly isCluster: boolean
  readonly status: string
  readonly options: object
  readonly duplicate: () => unknown
  readonly evalsha: (sha: string, keysCount: number) => Promise<unknown>
}

/** Like `AnyClient`, but not a cluster. */
export interface SingleClient extends AnyClient {
  readonly stream: object
}

/** SAFETY: a fork has all the members of ioredis that the library uses, and it checks `isCluster`. */
export const asIoredis = (client: AnyClient): Client => client as Client

/**
 * Excludes `replyMapping`, because the library reads replies in their default shape. Excludes `commandTimeout`, because
 * with it ioredis fails a command and keeps the connection, even a dead one. `commandTimeout` of `Dlock.Options`
 * replaces it.
 */
export type ClientOptions = Omit<RedisOptions, "replyMapping" | "commandTimeout">

/**
 * A connection as `RedisLayer.Redis` and `PubSubLayer.PubSub` declare it. Programs may use its client, as the command
 * line does. If the driver is not ioredis, the client has only the members in `driver.ts`.
 */
export interface Connection extends Driver.Connection {
  readonly client: Client
}

/** SAFETY: see `Connection`. */
export const asDeclared = (connection: Driver.Connection): Connection => connection as Connection
