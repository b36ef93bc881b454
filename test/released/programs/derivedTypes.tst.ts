/**
 * Programs of 4.1 to 4.3 that derive their types from ours. Nothing here runs: `npm run check` compiles it for both
 * editions. What compiles only on Effect 4 is in test/released/programs/programs.effect4.test.ts.
 */
import type { DlockPromise, Fanout, PubSubLayer, RedisLayer } from "effect-dlock"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { Cluster, Redis } from "ioredis"
import type { Redis as OtherRedis } from "ioredis5"
import { expectTypeOf } from "vitest"

declare const job: Effect.Effect<number, "gone">
declare const service: Dlock.Service

// 4.1: the options of the direct form fit the piped one.

declare const options: Parameters<typeof Dlock.fanout>[2]
expectTypeOf(job.pipe(Dlock.fanout("k", options))).toEqualTypeOf(Dlock.fanout("k", job))
const piped = Dlock.fanout("k", options)
expectTypeOf(piped(job)).toEqualTypeOf(Dlock.fanout("k", job))
declare const ofPush: Parameters<typeof Dlock.push>[2]
job.pipe(Dlock.fanout("k", ofPush))

// 4.1: a service by hand that names the type of its options.

export const annotated: Dlock.Service = {
  ...service,
  fanout: (id, job, options?: Fanout.AnyOptions) => service.fanout(id, job, options)
}

// 4.2: `keep` is a function in those options, in a call of the service, and in a service by hand.

export const byExit: Parameters<typeof Dlock.fanout>[2] = { keep: (exit) => Exit.isSuccess(exit) ? 1_000 : 0 }

service.fanout("k", job, { keep: (exit) => Exit.isSuccess(exit) ? exit.value : 0 })

export const generic = <A, E>(job: Effect.Effect<A, E>, keep: Fanout.Keep<A, E>) => service.fanout("k", job, { keep })

export const callsKeep: Dlock.Service = {
  ...service,
  fanout: (id, job, options) => {
    const keep = options?.keep ?? 0
    const logged = Effect.onExit(job, (exit) => Effect.log(typeof keep === "function" ? keep(exit) : keep))
    return service.fanout(id, logged, options)
  }
}

// 4.2: the parameter of `layerClient` takes another copy of ioredis, or a fork. So it cannot also be the class of
// ioredis, as it was in 4.1.

declare const clients: readonly [Redis, OtherRedis, Cluster]
export const forCommands: ReadonlyArray<Parameters<typeof RedisLayer.layerClient>[0]> = clients
export const forMessages: ReadonlyArray<Parameters<typeof PubSubLayer.layerClient>[0]> = [clients[0], clients[1]]

// 4.3: a program calls the logger in its own options.

declare const configured: DlockPromise.Options
configured.logger?.info("Starting")
declare const source: NonNullable<Parameters<typeof DlockPromise.make>[0]>
if ("logger" in source) source.logger?.info("Starting")

// 4.3: a wrapper of `make` names the types of its parameters.

declare const wrapper: (from?: typeof source, options?: DlockPromise.InstanceOptions) => DlockPromise.Instance
export const wrapped: typeof DlockPromise.make = wrapper

// 4.4: a test double has the type of what `make` returns.
export const double: ReturnType<typeof DlockPromise.make> = wrapper()
