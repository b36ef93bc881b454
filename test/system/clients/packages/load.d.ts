/** What the tests use of these packages, so that they compile without them. `types.ts` shows that the real ones fit. */
import type * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type { RedisLayer } from "../../../../src/index.js"

export type Client = Parameters<typeof RedisLayer.layerNodeRedis>[0]

export interface Options {
  readonly url: string
  readonly keyPrefix?: string
  readonly pingInterval?: number
  readonly socket?: {
    readonly socketTimeout?: number
    readonly reconnectStrategy?: (retries: number) => number | false
  }
}

interface NodeRedis {
  readonly createClient: (options: Options) => Client
  readonly createCluster: (options: { readonly rootNodes: ReadonlyArray<Options> }) => object
}

export interface Redis {
  readonly Redis: unique symbol
}

interface Packages {
  readonly "redis": NodeRedis
  readonly "redis5": NodeRedis
  readonly "redis5.0": NodeRedis
  readonly "@effect/platform-node/NodeRedis": {
    readonly layer: (options: Options) => Layer.Layer<Redis, unknown>
    readonly NodeRedis: Effect.Effect<{ readonly client: Client }, never, Redis>
  }
  readonly "effect/persistence/Redis": {
    readonly Redis: Effect.Effect<Effect.Success<Parameters<typeof RedisLayer.layerEffectRedis>[0]>, never, Redis>
  }
}

export declare const load: <Name extends keyof Packages>(name: Name) => Promise<Packages[Name]>
