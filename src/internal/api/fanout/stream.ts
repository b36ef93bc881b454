/** `fanoutStream`: a shared job whose result is the list of the parts, with a viewer of its preview. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Service } from "../../../Dlock.js"
import type { BackendError, FanoutError, InvalidKeyError } from "../../../DlockError.js"
import type * as Fanout from "../../../Fanout.js"
import { nextTurn } from "../../flight/pacedCopy.js"
import { ofList } from "../../flight/parts.js"
import { currentFiber } from "../../runtime/fibers.js"
import { jobOf } from "../holds/sharedJob.js"
import { Recorder } from "./recorder.js"
import type { View } from "./view.js"
import { Viewer } from "./viewer.js"

const noStream = "effect-dlock: the source of `fanoutStream` must be a Stream. For an async iterable, use DlockPromise"

const jobFor = <A, E, R>(source: Stream.Stream<A, E, R>, schemas: Fanout.AnyOptions["schema"]) =>
  Effect.flatMap(currentFiber, (fiber) => {
    const recorder = new Recorder<A>(jobOf(fiber), schemas)
    const record = (part: A) => {
      const added = recorder.add(part)
      return recorder.needsTurn ? Effect.andThen(nextTurn, added) : added
    }
    return Effect.map(Stream.runForEachWhile(source, record), () => recorder.result())
  })

export const makeFanoutStream = (view: View): Service["fanoutStream"] =>
<A, E, R>(
  id: string,
  source: Stream.Stream<A, E, R>,
  options?: Fanout.WithKeep<Fanout.AnyOptions, ReadonlyArray<A>, E>
) =>
  Edition.unwrapScoped(Effect.flatMap(currentFiber, (reader) => {
    if (!Edition.isStream(source)) return Effect.die(new TypeError(noStream))
    const schema = ofList(options?.schema)
    const viewer = new Viewer<A, E | BackendError | FanoutError | InvalidKeyError>(id, schema, reader)
    const call = view(id, jobFor(source, options?.schema), { ...options, schema }, viewer)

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
