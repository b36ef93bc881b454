/** The job's side of `fanoutStream`. Encodes each part as the source gives it, because the source may change it later. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { Buffer } from "node:buffer"
import { defined } from "../../diagnostics/assert.js"
import { envelopeLength, join } from "../../flight/parts.js"
import * as Payload from "../../flight/payload.js"
import type { SharedJob } from "../holds/sharedJob.js"

export class Recorder<A> {
  private readonly parts: Array<string> = []
  private readonly run: ReturnType<SharedJob["record"]>
  private bytes = envelopeLength
  /** The payload that fails the callers, because a part cannot be shared. */
  private refusal: string | undefined

  constructor(job: SharedJob | undefined, private readonly schemas: Payload.Schemas | undefined) {
    this.run = defined(job, "the source of a stream runs as a shared job").record()
  }

  /** Returns whether the source may go on. */
  readonly add = (value: A): Effect.Effect<boolean> =>
    Effect.map(Payload.write(Exit.succeed([value]), this.schemas), (part) => {
      if (this.run === undefined) return false
      const { append, maxPayloadBytes } = this.run
      this.bytes += Buffer.byteLength(part) - envelopeLength
      if (!Payload.isSuccess(part)) this.refusal = part
      else if (this.bytes > maxPayloadBytes) this.refusal = Payload.tooLarge(maxPayloadBytes)
      else this.parts.push(part)
      return this.refusal === undefined && append(part)
    })

  /** What the job returns. */
  readonly result = (): Payload.Encoded => new Payload.Encoded(this.refusal ?? join(this.parts))
}
