/** Makes a tick of a cron job due on a real Redis, so that a test neither waits for it nor meets a second one. */
import * as Effect from "effect/Effect"
import type { CronRecord } from "../../src/internal/port/cronRecord.js"
import { stepOf, textOf } from "../../src/internal/port/cronRecord.js"
import { ask } from "../system/servers/topologies.js"
import type { RedisServer } from "./redisServer.js"

/** Stores the record of a daily job whose tick was one to two minutes ago, and returns its expression. */
export const dueTick = (
  server: RedisServer,
  key: string,
  changes?: (tick: number) => Partial<CronRecord>,
  now?: number
) =>
  Effect.suspend(() => {
    const time = new Date((now ?? Date.now()) - 60_000)
    const tick = time.setUTCSeconds(0, 0)
    const expression = `${time.getUTCMinutes()} ${time.getUTCHours()} * * *`
    const unstarted = { tick: 0, state: "New", before: "New", attempt: 0, losses: 0, fence: 0 } as const
    const record = { ...unstarted, schedule: `${expression} UTC`, next: tick, ...changes?.(tick) }
    const fields = { record: textOf(record), tick: record.tick, step: stepOf(record), at: tick }
    return Effect.as(ask(server, (client) => client.hset(`dlock:lock:{${key}}:cron`, fields)), expression)
  })
