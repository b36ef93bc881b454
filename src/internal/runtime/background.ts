/**
 * Keeps background work out of the context of requests. Timers, sockets and fibers inherit the `AsyncLocalStorage` and
 * the parent span of the code that creates them. So a tracer would add every later renewal to the trace of the request
 * that happened to build the layer or to arm a timer, and that request could never be collected.
 */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Tracer from "effect/Tracer"
import { AsyncResource } from "node:async_hooks"

/** No runtime can create an empty async context. The one in which modules are loaded is the nearest to it. */
const atImport = new AsyncResource("effect-dlock")

/** Calls the function outside the async context of the current request. */
export const detached = <A>(run: () => A): A => atImport.runInAsyncScope(run)

/** Runs an effect that starts background work, without the caller's async context and parent span. */
export const outsideRequest = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber<A, E, R>((caller) =>
    Edition.callback<A, E>((resume) => {
      const start = Edition.starter<R>(caller, Context.omit(Tracer.ParentSpan)(Edition.contextOf(caller)))
      const fiber = detached(() => start(effect))
      fiber.addObserver(resume)
      return Effect.asVoid(Fiber.interrupt(fiber))
    })
  )
