/** `fanoutStream` for promises. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { AsyncResource } from "node:async_hooks"
import type { FanoutContext, FanoutOptions, InstanceOptions } from "../../DlockPromise.js"
import { Recorder } from "../api/fanout/recorder.js"
import { Viewer, viewerOption } from "../api/fanout/viewer.js"
import type { CallSite } from "../api/reporting/callSite.js"
import { partsPerTurn } from "../flight/parts.js"
import { waitForTurn } from "../runtime/eventLoop.js"
import type { PromiseCall } from "./call.js"
import { unwrap } from "./call.js"
import type { Calls } from "./calls.js"
import { fanout } from "./fanout.js"
import { enclosingRuns } from "./jobs.js"

type Source<A> = (context: FanoutContext) => AsyncIterable<A> | PromiseLike<AsyncIterable<A>>

export const fanoutStream = <A>(
  calls: Calls,
  site: CallSite | undefined,
  id: string,
  source: Source<A>,
  options: FanoutOptions<Array<A>> | undefined,
  reentrant: InstanceOptions["reentrant"]
): AsyncIterableIterator<A> => {
  if (typeof source !== "function") {
    throw new TypeError("effect-dlock: the source of `fanoutStream` must be a function, such as `async function*() {}`")
  }
  // The first read can come from any async context, such as that of another request.
  const resource = new AsyncResource("effect-dlock")
  const viewer = new Viewer<A, unknown>(id)
  let [call, hasLeft] = [undefined as PromiseCall | undefined, false]
  const leave = () => {
    hasLeft = true
    call?.cancel(undefined)
    viewer.onChange?.()
  }

  async function* watch(): AsyncGenerator<A, void> {
    if (hasLeft) return
    const watched: object = { ...options, [viewerOption]: viewer }
    const start = () => fanout(calls, site, id, jobOf(source), watched, reentrant, (made) => call = made)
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
  return {
    [Symbol.asyncIterator]() {
      return this
    },
    next: () => parts.next(),
    // A generator's own `return` would wait for the next part, although the client has gone.
    return: () => {
      leave()
      return parts.return()
    }
  }
}

const jobOf = <A>(source: Source<A>) => async ({ signal }: FanoutContext) => {
  const { add, result } = new Recorder<A>(enclosingRuns().at(-1)?.job, undefined)
  let count = 0
  for await (const part of await source({ signal })) {
    signal.throwIfAborted()
    if (!Effect.runSync(add(part))) break
    if (++count % partsPerTurn === 0) await waitForTurn()
  }
  // Some sources end quietly when they are aborted.
  signal.throwIfAborted()
  return result()
}
