/** What the library uses of the clients other than ioredis. */
import type * as Edition from "#edition"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"

/** The members of a node-redis client that the library uses. node-redis is the package `redis`, version 5 or 6. */
export interface NodeRedisClient {
  readonly isOpen: boolean
  readonly isReady: boolean
  readonly options?: {
    readonly socket?: unknown
    readonly database?: number | undefined
  } | undefined
  connect(): Promise<unknown>
  destroy(): void
  /** Called only on duplicates. It also excludes the clients of clusters, sentinels and pools, which do not have it. */
  select(database: number): Promise<unknown>
  duplicate(overrides?: {}): NodeRedisClient
  sendCommand(args: Array<string>, options?: {}): Promise<unknown>
  subscribe(channel: string, listener: (message: string, channel: string) => void): Promise<unknown>
  unsubscribe(channel: string, listener: (message: string, channel: string) => void): Promise<unknown>
  on(event: string, listener: (...args: ReadonlyArray<unknown>) => void): unknown
  off(event: string, listener: (...args: ReadonlyArray<unknown>) => void): unknown
}

/** The members of the service `Redis` of `effect/persistence/Redis` that the library uses. */
export interface EffectRedis {
  readonly send: (command: string, ...args: ReadonlyArray<string>) => Effect.Effect<unknown, unknown>
  readonly subscribe: (
    channel: string
  ) => Effect.Effect<Edition.Messages<{ readonly message: string }>, never, Scope.Scope>
  readonly reserve: Effect.Effect<Pick<EffectRedis, "send">, unknown, Scope.Scope>
}
