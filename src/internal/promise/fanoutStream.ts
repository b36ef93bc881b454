/** `fanoutStream` for promises. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import { AsyncResource } from "node:async_hooks"
import type { FanoutContext, FanoutOptions, InstanceOptions } from "../../DlockPromise.js"
import { Recorder } from "../api/fanout/recorder.js"
import { viewOf } from "../api/fanout/view.js"
import { Viewer } from "../api/fanout/viewer.js"
import type { CallSite } from "../api/reporting/callSite.js"
import { waitForTurn } from "../runtime/eventLoop.js"
import type { PromiseCall } from "./call.js"
import { unwrap } from "./call.js"
import type { Calls } from "./calls.js"
import { share } from "./fanout.js"
import { enclosingRuns } from "./jobs.js"

type Source<A> = (context: FanoutContext) => AsyncIterable<A> | PromiseLike<AsyncIterable<A>>

export const fanoutStream = <A>(
  calls: Calls,
  site: CallSite | undefined,
  id: string,
  source: Source<A>,
  options: FanoutOptions<Array<A>> | undefined,
  reentrant: InstanceOptions["reentrant"]
): AsyncIterableIterator<A> & AsyncDisposable => {
  if (typeof source !== "function") {
    throw new TypeError("effect-dlock: the source of `fanoutStream` must be a function, such as `async function*() {}`")
  }
  // The first read can come from any async context, such as that of another request.
  const resource = new AsyncResource("effect-dlock")
  const viewer = new Viewer<A, unknown>(id)
  let call: PromiseCall | undefined
  let hasLeft = false
  const leave = () => {
    hasLeft = true
    call?.cancel(undefined)
    viewer.onChange?.()
  }

  const start = () =>
    share(calls, site, id, jobOf(source), options, reentrant, {
      enter: (dlock, job, adapted) => viewOf(dlock)(id, job, adapted, viewer),
      onCall: (made) => call = made
    })

  async function* watch(): AsyncGenerator<A, void> {
    if (hasLeft) return
    void resource.runInAsyncScope(start).then(Exit.succeed, Exit.fail).then(viewer.end)
    try {
      while (!hasLeft) {
        if (viewer.isBehind) await waitForTurn()
        const page = viewer.take()
        if (page === undefined) {
          await new Promise<void>((resolve) => viewer.onChange = resolve)
          continue
        }
        const parts = unwrap(Effect.runSyncExit(page))
        if (parts.length === 0) return
        for (const part of parts) {
          options?.signal?.throwIfAborted()
          yield part
        }
      }
    } finally {
      leave()
    }
  }

  const parts = watch()
  // A generator's own methods would wait for the next part, although the client has gone.
  const leaving = <T, R>(end: (value: T) => R) => (value: T) => {
    leave()
    return end.call(parts, value)
  }
  return Object.assign(parts, { return: leaving(parts.return), throw: leaving(parts.throw) })
}

const jobOf = <A>(source: Source<A>) => async ({ signal }: FanoutContext) => {
  const recorder = new Recorder<A>(enclosingRuns().at(-1)?.job, undefined)
  for await (const part of checkIterable(await source({ signal }))) {
    signal.throwIfAborted()
    if (!Effect.runSync(recorder.add(part))) break
    if (recorder.needsTurn) await waitForTurn()
  }
  return recorder.result()
}

const checkIterable = <A>(parts: AsyncIterable<A>): AsyncIterable<A> => {
  const given: unknown = parts
  if (Symbol.asyncIterator in Object(given) || Symbol.iterator in Object(given)) return parts
  const advice = Predicate.hasProperty(given, "bodyUsed")
    ? "For a `Response`, return its `body`"
    : "For one value, use `fanout`"
  throw new TypeError(`effect-dlock: the source of \`fanoutStream\` must return an async iterable. ${advice}`)
}
