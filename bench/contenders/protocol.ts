/**
 * The scripts of this library, without its engine. There are no timeouts and no state, and a lost answer or message has
 * no remedy. The difference to the floors is the cost of the protocol. The difference to the library is the cost of the
 * engine.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Redis } from "ioredis"
import { randomUUID } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"
import { renewalBatchSize } from "../../src/internal/engine/limits.js"
import { decode } from "../../src/internal/redis/connection/messages.js"
import * as Tags from "../../src/internal/redis/connection/tags.js"
import type { LockKeys } from "../../src/internal/redis/lua/generated.js"
import { acquire, finish, join, leave, refresh } from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/script.js"
import type { Contender, Session } from "../contender.js"
import { counted } from "../support/counting.js"
import {
  contentions,
  cycles,
  effectContentions,
  effectCycles,
  effectFlown,
  effectMultis,
  flown,
  multis,
  sharing
} from "../support/loops.js"

const defaultTtlMillis = 10_000
const livenessMillis = 30_000

/** A time limit that no command here reaches. The server's clock is that of this machine. */
const soon = () => Date.now() + 5_000

const lockKeys = (key: string): LockKeys => [`{${key}}:fence`, `{${key}}:order`]

const connect = async (url: string) => {
  const client = new (counted(Redis))(url)
  const subscriber = new (counted(Redis))(url)
  const inbox = `inbox:${randomUUID()}`
  const waiting = new Map<string, (payload: string) => void>()
  await subscriber.subscribe(inbox)
  const hear = (message: string) => {
    for (const event of Option.getOrThrow(decode(message))) {
      waiting.get(event.token)?.(event._tag === "Outcome" ? event.payload : "")
      waiting.delete(event.token)
    }
  }
  subscriber.on("message", (_channel: string, message: string) => hear(message))
  for (const { lua } of [acquire, leave, refresh, join, finish]) await client.script("LOAD", Tags.wrap(lua))
  /** Returns the second part of the reply, which is the answer. */
  const send = async <In>(script: Script<In, ReadonlyArray<unknown>>, input: In): Promise<unknown> => {
    const keys = script.keys(input)
    const tag = Tags.next()
    const tagged: unknown = await client.evalsha(script.sha, keys.length, ...keys, ...script.args(input), tag)
    const reply = Tags.has(tag, tagged) ? tagged[1] : undefined
    const said: unknown = typeof reply === "string" ? JSON.parse(reply) : reply
    return Array.isArray(said) ? said[1] : undefined
  }
  return {
    inbox,
    hear,
    send,
    told: (token: string) => new Promise<string>((resolve) => waiting.set(token, resolve)),
    forget: (token: string) => waiting.delete(token)
  }
}
type Connected = Awaited<ReturnType<typeof connect>>

/** Acquires a lock through its queue, or several locks at once. */
const take = async (
  { forget, hear, inbox, send, told }: Connected,
  keys: ReadonlyArray<string>,
  limit: number,
  ttlMillis = defaultTtlMillis
) => {
  const token = randomUUID()
  const mine = told(token)
  const locks = keys.map(lockKeys)
  const what = await send(acquire, {
    ...{
      token,
      inbox,
      ttlMillis,
      livenessMillis,
      metadata: "",
      notAfter: soon(),
      subscribed: true,
      delayMillis: 0,
      fence: 0
    },
    claims: locks.map((keys) => ({ keys, permits: 1, limit })),
    wait: keys.length === 1
  })
  if (what === "Waiting") await mine
  else forget(token)
  return {
    token,
    give: async () => {
      const replies = await send(leave, {
        locks,
        inbox,
        items: locks.map((_, lock) => ({ lock, token, tombstoneUntil: 0, reserveMillis: 0, wasLost: false }))
      })
      for (const [tag, message] of Array.isArray(replies) ? replies : []) if (tag === "Told") hear(message)
    }
  }
}

const holder = (connected: Connected): Session["hold"] => async (keys, ttlMillis) => {
  const taken: Array<{ readonly key: string; readonly token: string; readonly give: () => unknown }> = []
  for (let from = 0; from < keys.length; from += renewalBatchSize) {
    const some = keys.slice(from, from + renewalBatchSize)
    taken.push(...await Promise.all(some.map(async (key) => ({ key, ...await take(connected, [key], 1, ttlMillis) }))))
  }
  let isHeld = true
  const startedAt = performance.now()
  const renewing = (async () => {
    for (let period = 1; isHeld; period++) {
      await sleep(Math.max(0, startedAt + period * ttlMillis / 3 - performance.now()))
      for (let from = 0; from < taken.length; from += renewalBatchSize) {
        const batch = taken.slice(from, from + renewalBatchSize)
        await connected.send(refresh, {
          locks: batch.map(({ key }) => lockKeys(key)),
          items: batch.map(({ token }, lock) => ({ lock, token, ttlMillis, livenessMillis })),
          subscribed: true
        })
      }
    }
  })()
  return async () => {
    isHeld = false
    await renewing
    await Promise.all(taken.map(({ give }) => give()))
  }
}

/** The flights of a process. Callers that ask during a flight share its promise. */
const flightsOf = ({ forget, inbox, send, told }: Connected) => {
  const fly = async (id: string, job: () => Promise<string>): Promise<string> => {
    const token = randomUUID()
    const mine = told(token)
    const flight = [`{${id}}:state`, `{${id}}:followers`, `{${id}}:marks`, `{${id}}:outcomes`] as const
    const request = {
      ...{ flight, token, ttlMillis: defaultTtlMillis, notAfter: soon(), inbox, gaveUp: "", keepMillis: 0 },
      metadata: ""
    }
    if (await send(join, { ...request, acceptsFailure: false }) === "Follows") return JSON.parse(await mine)[1]
    forget(token)
    const result = await job()
    const payload = JSON.stringify(["success", result])
    await send(finish, {
      flight,
      token,
      payload,
      notAfter: soon(),
      retentionMillis: 15_000,
      keepMillis: 0,
      staleMillis: 0,
      isFailure: false
    })
    return result
  }
  return sharing(fly)
}

export const protocol: Contender = {
  name: "its scripts by hand",
  options: "the scripts of effect-dlock, sent from plain promises, with nothing around them",
  open: async (url) => {
    const connected = await connect(url)
    const takeOf = (limit: number) => async (key: string) => (await take(connected, [key], limit)).give
    return {
      cycle: cycles(takeOf(1)),
      multi: multis(async (keys) => (await take(connected, keys, 1)).give),
      contend: contentions(takeOf(1)),
      semaphore: (work) => contentions(takeOf(work.permits))(work),
      fanout: flown(flightsOf(connected)),
      hold: holder(connected)
    }
  }
}

export const protocolFibers: Contender = {
  name: "the same scripts, in fibers",
  options:
    "as its scripts by hand, but in fibers of one Effect program: the plainest `Effect.acquireRelease`, and a caller "
    + "of a flight that is one fiber.",
  open: async (url) => {
    const connected = await connect(url)
    const inScope = (keys: ReadonlyArray<string>, limit: number) =>
      Effect.as(
        Effect.acquireRelease(
          Effect.promise(() => take(connected, keys, limit)),
          ({ give }) => Effect.promise(give)
        ),
        { fence: undefined }
      )
    const takeOf = (limit: number) => (key: string) => inScope([key], limit)
    return {
      cycle: (work) => Effect.runPromise(effectCycles(Effect, takeOf(1))(work)),
      multi: (work) => Effect.runPromise(effectMultis(Effect, (keys) => inScope(keys, 1))(work)),
      contend: (work) => Effect.runPromise(effectContentions(Effect, takeOf(1))(work)),
      semaphore: (work) => Effect.runPromise(effectContentions(Effect, takeOf(work.permits))(work)),
      fanout: effectFlown(Effect, flightsOf(connected))
    }
  }
}
