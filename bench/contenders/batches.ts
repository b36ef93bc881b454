/**
 * Free locks in batches, from fibers, with no engine: no timeout, renewal, metric or check for re-entrancy. These are
 * the limits of a library in Effect that sends its requests together.
 */
import * as Effect from "effect/Effect"
import { Redis } from "ioredis"
import { Batch, run } from "../../src/internal/redis/batch.js"
import * as Tokens from "../../src/internal/tokens.js"
import type { Contender } from "../contender.js"
import { counted } from "../support/counting.js"
import { effectCycles } from "../support/loops.js"
import { load, setOrDeleteEach, touchEachRecord } from "../support/scripts.js"

interface Request {
  readonly isAcquire: boolean
  readonly key: string
  readonly token: string
  readonly resume: (answer: Effect.Effect<void>) => void
}

/** Sends the requests as one command. Resolves with whether all of them succeeded. */
type Send = (requests: ReadonlyArray<Request>) => Promise<boolean>

const inBatches = (connect: (client: Redis) => Promise<Send>): Contender["open"] => async (url) => {
  const send = await connect(new (counted(Redis))(url))
  const tokens = Tokens.make("-")
  let waiting: Array<Request> = []
  let size = 1
  const flush = () => {
    const requests = waiting
    waiting = []
    void send(requests).then((isDone) => {
      for (const { resume } of requests) resume(isDone ? Effect.void : Effect.die(new Error("a lock was not free")))
    })
  }
  const ask = (isAcquire: boolean, key: string, token: string) =>
    Effect.callback<void>((resume) => {
      if (waiting.push({ isAcquire, key, token, resume }) === size) flush()
    })
  const cycle = effectCycles(Effect, (key: string) =>
    Effect.suspend(() => {
      const token = tokens.make()
      return Effect.acquireRelease(ask(true, key, token), () => ask(false, key, token))
    }))
  return {
    cycle: (work) => {
      // All callers keep in step, so every batch fills up. As in the library, Redis has one half at a time.
      size = Math.min(32, Math.ceil(work.keys.length / 2))
      return Effect.runPromise(cycle(work))
    }
  }
}

const keysOf = (key: string) => [`dlock:lock:{${key}}:fence`, `dlock:lock:{${key}}:order`]

const stepsOf = (requests: ReadonlyArray<Request>): string =>
  requests.map(({ isAcquire, token }) => (isAcquire ? "+" : "-") + token).join("")

export const protocolBatches: Contender = {
  name: "its batches by hand, in fibers",
  options: "the script `run` of effect-dlock, in the plainest `Effect.acquireRelease`",
  open: inBatches(async (client) => {
    const script = await load(client, run.lua)
    return async (requests) => {
      const batch = new Batch(["inbox"], Date.now())
      const terms = [1, batch.serverMillis + 5_000, 10_000, 10_000, 0, 1, "", 0, 1, 1, 0]
      for (const { isAcquire, key, token } of requests) {
        batch.add(isAcquire ? "acquire" : "leave", keysOf(key), token, isAcquire ? terms : [1, 0, 0, 0])
      }
      return !String(await script(batch.keys, ...batch.args)).startsWith("[")
    }
  })
}

export const rawBatches: Contender = {
  name: "floor: raw in batches, in fibers",
  options: "one script that runs the commands of raw for a batch, in the plainest `Effect.acquireRelease`",
  open: inBatches(async (client) => {
    const script = await load(client, setOrDeleteEach)
    return async (requests) => {
      return await script(requests.map(({ key }) => key), stepsOf(requests)) === requests.length
    }
  })
}

export const rawBatches3: Contender = { ...rawBatches, name: "floor: raw in batches, on Effect 3", edition: 3 }

export const recordBatches: Contender = {
  name: "floor: its records in batches, unchecked",
  options: "only the two reads and two writes that a free lock needs with the record of effect-dlock",
  open: inBatches(async (client) => {
    const script = await load(client, touchEachRecord)
    const entry = `1800000010000 1800000000000000 1 1 1 dlock:inbox:${Tokens.makeSecret()} host pid 1`
    return async (requests) =>
      await script(requests.flatMap(({ key }) => keysOf(key)), stepsOf(requests), entry) === requests.length
  })
}
