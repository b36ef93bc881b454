/** All contenders by id. Only the processes that play a contender load it. */
import type { Contender } from "../contender.js"

export const contenders = {
  bare: async () => (await import("./bare.js")).bare,
  ours: async () => (await import("./ours.js")).ours,
  oursWithPromises: async () => (await import("./ours.js")).oursWithPromises,
  oursAmong10: async () => (await import("./ours.js")).oursAmong(10),
  oursAmong1000: async () => (await import("./ours.js")).oursAmong(1_000),
  oursUnawaited: async () => (await import("./ours.js")).oursUnawaited,
  oursOnNodeRedis: async () => (await import("./ours.js")).oursOnNodeRedis,
  oursOnEffect3: async () => (await import("./ours.js")).oursOnEffect3,
  redisSemaphore: async () => (await import("./redisSemaphore.js")).redisSemaphore,
  redisSemaphoreUnawaited: async () => (await import("./redisSemaphore.js")).redisSemaphoreUnawaited,
  redlock: async () => (await import("./redlock.js")).redlock,
  redlockUniversal: async () => (await import("./redlockUniversal.js")).redlockUniversal,
  effectDistributedLock: async () => (await import("./effectDistributedLock.js")).effectDistributedLock,
  dlock12: async () => (await import("./dlock12.js")).dlock12,
  resumableStream: async () => (await import("./resumableStream.js")).resumableStream,
  oursOnThree: async () => (await import("./quorum.js")).oursOnThree,
  redlockOnThree: async () => (await import("./quorum.js")).redlockOnThree,
  redlockUniversalOnThree: async () => (await import("./quorum.js")).redlockUniversalOnThree,
  plainGet: async () => (await import("./caches.js")).plainGet,
  oursKeep: async () => (await import("./caches.js")).oursKeep,
  oursStale: async () => (await import("./caches.js")).oursStale,
  oursKeepWithPromises: async () => (await import("./caches.js")).oursKeepWithPromises,
  oursStaleWithPromises: async () => (await import("./caches.js")).oursStaleWithPromises,
  oursKeepOnClient: async () => (await import("./caches.js")).oursKeepOnClient,
  oursKeepWithPromisesOnClient: async () => (await import("./caches.js")).oursKeepWithPromisesOnClient,
  bentocache: async () => (await import("./caches.js")).bentocache,
  bentocacheInMemory: async () => (await import("./caches.js")).bentocacheInMemory
} satisfies Record<string, () => Promise<Contender>>

export type ContenderId = keyof typeof contenders
