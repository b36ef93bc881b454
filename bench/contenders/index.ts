/** All contenders by id. Only the processes that play a contender load it. */
import type { Contender } from "../contender.js"

export const contenders = {
  raw: async () => (await import("./raw.js")).raw,
  rawEffect: async () => (await import("./raw.js")).rawEffect,
  rawPipelined: async () => (await import("./raw.js")).rawPipelined,
  tokenList: async () => (await import("./floors.js")).tokenList,
  luaQueue: async () => (await import("./floors.js")).luaQueue,
  luaQueueFibers: async () => (await import("./floors.js")).luaQueueFibers,
  protocol: async () => (await import("./protocol.js")).protocol,
  protocolFibers: async () => (await import("./protocol.js")).protocolFibers,
  protocolBatches: async () => (await import("./batches.js")).protocolBatches,
  rawBatches: async () => (await import("./batches.js")).rawBatches,
  rawBatches3: async () => (await import("./batches.js")).rawBatches3,
  recordBatches: async () => (await import("./batches.js")).recordBatches,
  ours: async () => (await import("./ours.js")).ours,
  released: async () => (await import("./ours.js")).released,
  oursWithLock: async () => (await import("./ours.js")).oursWithLock,
  oursOnNodeRedis: async () => (await import("./ours.js")).oursOnNodeRedis,
  oursByPromise: async () => (await import("./ours.js")).oursByPromise,
  oursOnEffect3: async () => (await import("./ours.js")).oursOnEffect3,
  oursBesideReplica: async () => (await import("./ours.js")).oursBesideReplica,
  oursConfirmed: async () => (await import("./ours.js")).oursConfirmed,
  releasedConfirmed: async () => (await import("./ours.js")).releasedConfirmed,
  rawEffect3: async () => (await import("./raw.js")).rawEffect3,
  oursOnThree: async () => (await import("./quorum.js")).oursOnThree,
  releasedOnThree: async () => (await import("./quorum.js")).releasedOnThree,
  oursOnTwoOfThree: async () => (await import("./quorum.js")).oursOnTwoOfThree,
  redlockOnThree: async () => (await import("./quorum.js")).redlockOnThree,
  redlockUniversalOnThree: async () => (await import("./quorum.js")).redlockUniversalOnThree,
  redisSemaphore: async () => (await import("./redisSemaphore.js")).redisSemaphore,
  redlock: async () => (await import("./redlock.js")).redlock,
  redlockUniversal: async () => (await import("./redlockUniversal.js")).redlockUniversal,
  effectDistributedLock: async () => (await import("./effectDistributedLock.js")).effectDistributedLock,
  dlock12: async () => (await import("./dlock12.js")).dlock12
} satisfies Record<string, () => Promise<Contender>>

export type ContenderId = keyof typeof contenders
