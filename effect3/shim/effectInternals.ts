/** The counterpart of `src/internal/effectInternals.ts` for Effect 3. */
import * as Cause from "effect3/Cause"
import type * as Context from "effect3/Context"
import * as Effect from "effect3/Effect"
import * as Equal from "effect3/Equal"
import type * as Fiber from "effect3/Fiber"
import * as FiberId from "effect3/FiberId"
import * as FiberRef from "effect3/FiberRef"
import { globalValue } from "effect3/GlobalValue"
import * as Option from "effect3/Option"
import * as RuntimeFlags from "effect3/RuntimeFlags"
import type * as Scope from "effect3/Scope"

type AnyFiber = Fiber.RuntimeFiber<unknown, unknown> & { _children?: Set<AnyFiber> | null }

export interface Interrupter {
  readonly interrupt: () => void
  readonly withdraw: Effect.Effect<void>
}

/**
 * Effect 3 passes an interruption on to all children of a fiber, and `timeout` and `race` stop only in that way. The
 * children that are older than the interrupted part have nothing to do with it, so they are hidden meanwhile.
 */
export const interrupterOf = (fiber: AnyFiber): Interrupter => {
  const id = FiberId.unsafeMake()
  const hidden: Array<AnyFiber> = []
  return {
    interrupt: () => {
      for (const child of fiber._children ?? []) {
        if (child.id().id < id.id && fiber._children?.delete(child)) hidden.push(child)
      }
      interruptTransplanted(fiber, id)
      fiber.unsafeInterruptAsFork(id)
    },
    withdraw: FiberRef.update(FiberRef.interruptedCause, (cause) => {
      for (const child of hidden) if (child.unsafePoll() === null) fiber._children?.add(child)
      return Cause.filter(cause, (part) => !Cause.isInterruptType(part) || !Equal.equals(part.fiberId, id))
    })
  }
}

type ForkScope = FiberRef.FiberRef<Option.Option<{ readonly parent?: AnyFiber }>>

/**
 * The forks of a worker of a concurrent `forEach` become children of the fiber around it (`Effect.transplant`), so the
 * worker's interruption does not reach them. This interrupts those that were forked between `since` and now. Their
 * history of that reference shows which worker they come from.
 */
const interruptTransplanted = (worker: AnyFiber, since: FiberId.Runtime): void => {
  const key = Symbol.for("effect/FiberRef/currentForkScopeOverride")
  const forkScope = globalValue<ForkScope>(key, () => FiberRef.unsafeMake(Option.none()))
  const parent = Option.getOrUndefined(worker.getFiberRef(forkScope))?.parent
  if (parent === undefined) return
  const now = FiberId.unsafeMake()
  const isMeant = (fork: AnyFiber) =>
    fork.id().id > since.id && fork.id().id < now.id &&
    fork.getFiberRefs().locals.get(forkScope)?.some(([setter]) => Equal.equals(setter, worker.id()))
  // Unlike the field, `children` waits until the parent has learned of the latest forks.
  const interrupted = Effect.map(
    parent.children,
    (forks) => forks.filter(isMeant).forEach((fork) => fork.unsafeInterruptAsFork(since))
  )
  Effect.runFork(interrupted, { scheduler: worker.currentScheduler })
}

export const adaptContexts = (
  fiber: AnyFiber & { setFiberRef?: (ref: unknown, value: unknown) => void },
  adapt: (context: Context.Context<never>) => Context.Context<never>
): void => {
  const { setFiberRef } = fiber
  fiber.setFiberRef = (ref, value) =>
    // SAFETY: the value of that ref is a context.
    setFiberRef?.call(fiber, ref, ref === FiberRef.currentContext ? adapt(value as Context.Context<never>) : value)
}

export const onInterruptible = (
  fiber: AnyFiber & { currentRuntimeFlags?: RuntimeFlags.RuntimeFlags },
  callback: () => void
): boolean => {
  const initial = fiber.currentRuntimeFlags
  if (initial === undefined || RuntimeFlags.interruptible(initial)) return false
  let flags = initial
  Object.defineProperty(fiber, "currentRuntimeFlags", {
    get: () => flags,
    set: (value: RuntimeFlags.RuntimeFlags) => {
      flags = value
      if (!RuntimeFlags.interruptible(value)) return
      Object.defineProperty(fiber, "currentRuntimeFlags", { value, writable: true })
      callback()
    }
  })
  return true
}

/** Only Effect 3 hides this. If the field is missing, the answer is `true`, which costs memory and nothing else. */
export const hasFinalizers = (scope: Scope.Scope & { state?: { finalizers?: unknown } }): boolean =>
  !(scope.state?.finalizers instanceof Map) || scope.state.finalizers.size > 0
