/**
 * What the two major versions of Effect name differently: fibers, clocks, metrics, scopes, causes, and types in public
 * signatures. This file is for Effect 4. The edition for Effect 3 has `effect3/shim/edition.ts` instead.
 */
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import type * as Config from "effect/Config"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import type * as Queue from "effect/Queue"
import * as Random from "effect/Random"
import type * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"

export type DurationInput = Duration.Input
export type ConfigError = Config.ConfigError
export type ConfigWrap<A> = Config.Wrap<A>
export type Codec<A, I> = Schema.Codec<A, I>
export type AnyCodec = Schema.Codec<unknown, unknown>
export type AnyFiber = Fiber.Fiber<unknown, unknown>
export type Messages<A> = Queue.Dequeue<A, unknown>

/** Milliseconds of a clock that never jumps. */
export const monotonicMillis = (clock: Clock.Clock): number => Number(clock.monotonicTimeNanosUnsafe()) / 1e6

/** Milliseconds since 1970, by the clock of the machine. */
export const wallMillis = (clock: Clock.Clock): number => clock.currentTimeMillisUnsafe()

/** The services that the fiber has now. */
export const contextOf = (fiber: AnyFiber): Context.Context<never> => fiber.context

/** Sets the services that the fiber has until the end of the innermost `provide`. */
export const goOnWith = (fiber: AnyFiber, context: Context.Context<never>): void => fiber.setContext(context)

export const idOf = (fiber: AnyFiber): number => fiber.id

/**
 * Changes every context that the fiber gets from now on, including the earlier one that returns at the end of a
 * `provide`.
 */
export const adaptContexts = (
  fiber: AnyFiber,
  adapt: (context: Context.Context<never>) => Context.Context<never>
): void => {
  const { setContext } = fiber
  // V8 creates a function in the old generation if it is assigned to a field directly. The fiber would stay with it.
  const setAdapted = (context: Context.Context<never>) => setContext.call(fiber, adapt(context))
  fiber.setContext = setAdapted
}

export const hasEnded = (fiber: AnyFiber): boolean => fiber.pollUnsafe() !== undefined

/**
 * Resumes a fiber. The fiber runs on this stack, and its observers can throw when it ends. Such an error must not end
 * the step that resumed the fiber, so it is thrown in a later turn.
 */
export const apart = <A>(resume: (value: A) => unknown, value: A): void => {
  try {
    resume(value)
  } catch (error) {
    queueMicrotask(() => {
      throw error
    })
  }
}

/** Like `Effect.callback`, for code that continues after it has called `resume`. */
export const callback = <A, E = never>(
  register: (resume: (effect: Effect.Effect<A, E>) => void) => Effect.Effect<void> | void
): Effect.Effect<A, E> => Effect.callback((resume) => register((effect) => apart(resume, effect)))

/** Does not wait for the fiber to end. */
export const interrupt = (fiber: AnyFiber): void => apart((fiber) => fiber.interruptUnsafe(), fiber)

/** Whether a tracer collects spans. Effect's own tracer keeps spans, but exports none. */
export const isTraced = (fiber: AnyFiber): boolean => fiber.cache.tracer !== undefined

/** Starts an effect at once in a fiber without a parent. */
export type Start<R> = <A, E>(effect: Effect.Effect<A, E, R>) => Fiber.Fiber<A, E>

/** Starts effects with the services of the fiber, or with a changed copy of them. */
export const starter = <R>(fiber: AnyFiber, context = contextOf(fiber)): Start<R> =>
  // SAFETY: the fiber runs an effect that requires R.
  Effect.runForkWith(context as Context.Context<R>)

/**
 * Runs the effect in a new fiber, after `prepare`. The fibers that it forks are attached to the current fiber. They
 * live on when the effect ends or is interrupted, as if the current fiber had run the effect itself.
 */
export const forkGrafted = <A, E, R>(
  parent: AnyFiber,
  effect: Effect.Effect<A, E, R>,
  prepare: (child: AnyFiber) => void
): Effect.Effect<Fiber.Fiber<A, E>, never, R> => {
  const grafted = Effect.withFiber<A, E, R>((child) => {
    prepare(child)
    return Effect.onExit(effect, () => {
      adopt(parent, child)
      return Effect.void
    })
  })
  return Effect.forkChild(grafted, { startImmediately: true, uninterruptible: "inherit" })
}

/** Effect's types do not declare these. If they are missing, the forked fibers end with the new fiber. */
interface Parent {
  readonly children?: () => Set<{ _parent?: unknown }>
  readonly _children?: Set<{ _parent?: unknown }> | undefined
}

const adopt = (parent: AnyFiber & Parent, child: AnyFiber & Parent): void => {
  const adopted = parent.children?.()
  if (adopted === undefined) return
  for (const one of [...child._children ?? []]) {
    child._children?.delete(one)
    adopted.add(one)
    one._parent = parent
  }
}

/**
 * Adds a finalizer to the scope, at the latest when the effect runs. The function removes it, so that a long-lived
 * scope does not collect the finalizers of released locks. The finalizer is called and runs uninterruptibly.
 */
export const finalizerOf = (
  scope: Scope.Scope,
  finalizer: () => Effect.Effect<void>
): readonly [add: Effect.Effect<void>, remove: () => void] => {
  const { state } = scope
  const last = () => Effect.uninterruptibleMask(finalizer)
  // Most scopes have only this finalizer. The first one is easy to find again, so it needs no scope of its own.
  if (state._tag === "Empty") {
    scope.state = { _tag: "Open", finalizerKey: last, finalizer: last, finalizers: undefined }
    return [Effect.void, () => remove(scope, last, state)]
  }
  const own = Scope.forkUnsafe(scope)
  // Closing the inner scope by hand returns the finalizer instead of running it.
  return [Scope.addFinalizerExit(own, last), () => void Scope.closeUnsafe(own, Exit.void)]
}

/** Removes a finalizer that is its own key. */
const remove = (scope: Scope.Scope, finalizer: object, empty: Scope.State.Empty): void => {
  const { state } = scope
  if (state._tag !== "Open") return
  state.finalizers?.delete(finalizer)
  if (state.finalizer === finalizer || state.finalizers?.size === 0) scope.state = empty
}

/** Whether the scope has anything to close. */
export const hasFinalizers = ({ state }: Scope.Scope): boolean =>
  state._tag === "Open" && (state.finalizer !== undefined || (state.finalizers?.size ?? 0) > 0)

/** Shares one layer within a graph. Unlike other layers, it is built anew for a `provide` inside another one. */
export const perProvide = <A, E, R>(make: () => Layer.Layer<A, E, R>): Layer.Layer<A, E, R> => {
  const layers = new WeakMap<Layer.MemoMap, Layer.Layer<A, E, R>>()
  // Each `provide` has its own map, and looks up what it lacks in the map of the outer one.
  return Layer.fromBuild((memoMap, scope) => {
    const layer = layers.get(memoMap) ?? make()
    layers.set(memoMap, layer)
    return Layer.buildWithMemoMap(layer, memoMap, scope)
  })
}

export const histogram = (
  id: string,
  description: string,
  boundaries: ReadonlyArray<number>
): Metric.Metric<number, unknown> => Metric.histogram(id, { description, boundaries })

/**
 * Creates the series, so that exporters show it from now on. Returns a function that adds an amount, or records a value
 * in a histogram.
 */
export const adderOf = (
  metric: Metric.Metric<number, unknown>,
  tags: Readonly<Record<string, string>>
): (amount: number) => void => {
  // Created once, because `Metric.withAttributes` would create a context for each amount.
  const context = Context.make(Metric.CurrentMetricAttributes, tags)
  const registry = Context.get(context, Metric.MetricRegistry)
  // A registry of its own shows the name of the series. Effect would find both again for each amount.
  const alone: typeof registry = new Map()
  metric.valueUnsafe(Context.add(context, Metric.MetricRegistry, alone))
  const [name = ""] = alone.keys()
  metric.valueUnsafe(context)
  return (amount) => {
    const series = registry.get(name)
    if (series === undefined) metric.modifyUnsafe(amount, context)
    else series.hooks.modify(amount, context)
  }
}

/** Returns a generator of numbers from 0 to 1 that uses the fiber's `Random` service. */
export const randomOf = (fiber: AnyFiber): () => number => {
  const random = fiber.getRef(Random.Random)
  return () => random.nextDoubleUnsafe()
}

/** All failures and defects of a cause. */
export const errorsIn = (cause: Cause.Cause<unknown>): ReadonlyArray<unknown> =>
  cause.reasons.flatMap((reason) =>
    Cause.isFailReason(reason) ? [reason.error] : Cause.isDieReason(reason) ? [reason.defect] : []
  )

export const withoutInterrupts = <E>(cause: Cause.Cause<E>): Cause.Cause<E> =>
  Cause.fromReasons(cause.reasons.filter((reason) => !Cause.isInterruptReason(reason)))

/** A text that logs do not show. */
export const secret: Schema.Codec<Redacted.Redacted, string> = Schema.RedactedFromValue(Schema.String)

/** An optional last element of a tuple. */
export const optionalElement = <S extends Schema.Top>(schema: S): Schema.optionalKey<S> => Schema.optionalKey(schema)

/** The JSON encoding of a schema. */
export const jsonCodec = (schema: AnyCodec): AnyCodec => Schema.toCodecJson(schema)
