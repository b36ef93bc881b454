/** `dlock inspect` and `dlock ls` also show shared jobs, so users try to release them. This says what to do instead. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import { encodePrefix, redisName } from "../../src/internal/port/key.js"
import * as RedisLayer from "../../src/RedisLayer.js"
import { dlock } from "../shared/settings.js"
import { formatDuration, quote, showMetadata } from "../shared/view.js"

/** It is safer to wait for a shorter lease than to delete its record. */
const longLease = Duration.minutes(1)

/** Undefined if the key is not the id of a shared job. */
export const describeSharedJob = (id: string) =>
  Effect.gen(function*() {
    const { cached, leader } = yield* Dlock.inspect(id, "flight")
    if (leader === undefined) {
      return cached && `${quote(id)} is the cached result of a shared job. To delete it, use dlock forget.`
    }
    const by = leader.metadata === "" ? "" : ` (${showMetadata(leader.metadata)})`
    const advice = `${quote(id)} is a running shared job${by}. To stop it and fail its callers, use dlock cancel.`
    const ifDead = `If its process has died, the id is free in ${formatDuration(leader.remaining)}.`
    return Duration.isLessThan(leader.remaining, longLease)
      ? `${advice} ${ifDead}`
      : `${advice} ${ifDead} To free it sooner, enter this at the prompt of redis-cli -c:\nDEL ${yield* recordOf(id)}`
  }).pipe(
    // This is only advice, and the user may have no permission for the keys of shared jobs.
    Effect.orElseSucceed(() => undefined)
  )

/** The Redis key that has the job's lease, as an argument for the prompt of redis-cli. */
const recordOf = (id: string) =>
  Effect.gen(function*() {
    const [{ prefix }, { client }] = [yield* dlock, yield* RedisLayer.Redis]
    const name = `${client.options.keyPrefix ?? ""}${redisName(encodePrefix(prefix), "flight", id)}:state`
    // These are also the characters that a shell would expand, in case the line is pasted there.
    const asBytes = (text: string) => Buffer.from(text).toString("hex").replace(/../g, "\\x$&")
    return `"${name.replace(/[^ -~]+|["\\$`!]/g, asBytes)}"`
  })
