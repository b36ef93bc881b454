/** The job's side of `fanoutStream`. Encodes each part as the source gives it, because the source may change it later. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { Buffer } from "node:buffer"
import { defined } from "../../diagnostics/assert.js"
import { envelopeLength, join, ofList } from "../../flight/parts.js"
import * as Payload from "../../flight/payload.js"
import type { SharedJob } from "../holds/sharedJob.js"

/** Encoding these takes some milliseconds. */
const partsPerTurn = 1_024

export class Recorder<A> {
  private readonly parts: Array<string> = []
  private readonly run: ReturnType<SharedJob["record"]>
  private readonly listSchemas: Payload.Schemas | undefined
  private bytes = envelopeLength
  /** The payload that fails the callers, because a part cannot be shared. */
  private refusal: string | undefined

  /** `schemas.success` describes one part. */
  constructor(job: SharedJob | undefined, private readonly schemas: Payload.Schemas | undefined) {
    this.run = defined(job, "the source of a stream runs as a shared job").record()
    this.listSchemas = ofList(schemas)
  }

  /** Whether the event loop needs a turn before the next part, so that leases are renewed. */
  get needsTurn(): boolean {
    return (this.parts.length + 1) % partsPerTurn === 0
  }

  /** Returns whether the source may go on. */
  add(value: A): Effect.Effect<boolean> {
    return Effect.flatMap(
      Payload.write(Exit.succeed([value]), this.listSchemas),
      (part) => Payload.isSuccess(part) ? Effect.succeed(this.append(part)) : this.refuse(value)
    )
  }

  /** What the job returns. */
  result(): Payload.Encoded {
    return new Payload.Encoded(this.refusal ?? join(this.parts))
  }

  private append(part: string): boolean {
    if (this.run === undefined) return false
    const { append, maxPayloadBytes } = this.run
    this.bytes += Buffer.byteLength(part) - envelopeLength
    if (this.bytes > maxPayloadBytes) {
      this.refusal = Payload.tooLarge(maxPayloadBytes)
      return false
    }
    this.parts.push(part)
    return append(part)
  }

  /** Encodes the part again by itself, because the message for a list of one would call it the first. */
  private refuse(value: A): Effect.Effect<false> {
    return Effect.map(Payload.write(Exit.succeed(value), this.schemas), (payload) => {
      this.refusal = Payload.refusedAt(this.parts.length, payload)
      return false
    })
  }
}
