/** `fanoutStream`: a call of `fanout` whose result is the list of the parts, with a viewer of its preview. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Service } from "../../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../../DlockError.js"
import type * as Fanout from "../../../Fanout.js"
import { nextTurn } from "../../flight/pacedCopy.js"
import { currentFiber } from "../../runtime/fibers.js"
import { jobOf } from "../holds/sharedJob.js"
import { Recorder } from "./recorder.js"
import { Viewer, viewerOption } from "./viewer.js"

/** Callers with the same schema share the decoding of an outcome. */
const lists = new WeakMap<Edition.AnyCodec, Edition.AnyCodec>()

/** `fanout` rejects a `success` that is no schema. */
const ofList = (schema: Fanout.AnyOptions["schema"]): Fanout.AnyOptions["schema"] => {
  const part = schema?.success
  if (part === undefined || !Schema.isSchema(part)) return schema
  return { ...schema, success: lists.getOrInsertComputed(part, () => Schema.Array(part)) }
}

export const makeFanoutStream = (fanout: Service["fanout"]): Service["fanoutStream"] =>
<A, E, R>(
  id: string,
  source: Stream.Stream<A, E, R>,
  options?: Fanout.WithKeep<Fanout.AnyOptions, ReadonlyArray<A>, E>
) =>
  Edition.unwrapScoped(Effect.flatMap(currentFiber, (reader) => {
    const schema = ofList(options?.schema)
    const job = Effect.flatMap(currentFiber, (fiber) => {
      const { add, result } = new Recorder<A>(jobOf(fiber), schema)
      return Effect.map(Stream.runForEachWhile(source, add), result)
    })
    const viewer = new Viewer<A, E | BackendError | FanoutError | InvalidKeyError>(id, schema, reader)
    // SAFETY: `keep` and `accept` get the decoded list, and not what the job returns.
    const watched: object = { ...options, schema, [viewerOption]: viewer }
    const call = fanout(id, job, watched)

    const changed = Edition.callback<void>((resume) => void (viewer.onChange = () => resume(Effect.yieldNow)))
    const take: NonNullable<ReturnType<typeof viewer.take>> = Effect.suspend(() =>
      viewer.take() ?? Effect.andThen(changed, take)
    )
    const page = Effect.map(
      Effect.suspend(() => viewer.isBehind ? Effect.andThen(nextTurn, take) : take),
      (parts) => [parts, parts.length > 0 ? Option.some(0) : Option.none()] as const
    )
    const calling = Effect.forkScoped(Effect.interruptible(Effect.map(Effect.exit(call), viewer.end)))
    return Effect.as(calling, Stream.paginate(0, () => page))
  }))
