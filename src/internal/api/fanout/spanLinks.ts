/** Links the spans of a flight's callers to the span of its job, which travels at the end of the payload. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Tracer from "effect/Tracer"
import type { Delivery } from "../../flight/flight.js"
import { lengthOf } from "../../flight/payload.js"

/** The trace id, the span id, and whether the span is sampled. */
const spanPattern = /^([0-9a-f]{32})([0-9a-f]{16})([01])$/

/**
 * Adds the span of the job to the payload, if a tracer collects spans. The spans of all callers link to it, in any
 * process.
 */
export const appendSpan = (payload: string): Effect.Effect<string> =>
  Effect.withFiber((fiber) =>
    Edition.isTraced(fiber)
      ? Effect.match(Effect.currentSpan, {
        onFailure: () => payload,
        onSuccess: ({ sampled, spanId, traceId }) => {
          const encoded = `${traceId}${spanId}${Number(sampled)}`
          return spanPattern.test(encoded) ? payload + encoded : payload
        }
      })
      : Effect.succeed(payload)
  )

/** Marks the caller's span as that of the leader, or links it to the leader's. */
export const linkToLeader = ({ outcome: { payload }, served }: Delivery): Effect.Effect<void> =>
  Effect.match(Effect.currentSpan, {
    onFailure: () => {},
    onSuccess: (span) => {
      const [, traceId, spanId, sampled] = spanPattern.exec(payload.slice(lengthOf(payload))) ?? []
      // The payload of a job that was stopped has no span.
      const isLeader = served === "ran" || spanId === span.spanId
      span.attribute("dlock.role", isLeader ? "leader" : "follower")
      if (isLeader || traceId === undefined || spanId === undefined) return
      const leader = Tracer.externalSpan({ traceId, spanId, sampled: sampled === "1" })
      // Effect 3 requires the tag, and Effect 4 ignores it.
      const linked = { _tag: "SpanLink", span: leader, attributes: {} } as const
      span.addLinks([linked])
    }
  })
