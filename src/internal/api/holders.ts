/** Follows the fiber that holds scoped locks to its end, and on to the caller of a race that it wins (R83, scoped locks). */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type { LockLostError } from "../../DlockError.js"
import { canFindHeirs, canHookLastCatch } from "../runtime/assumptions.js"

/** A scoped lock of that fiber. */
export interface Held {
  onHolderEnd(): void
  /** Whether the fiber runs in the lock's scope. */
  encloses(fiber: Edition.AnyFiber): boolean
  /** Runs uninterruptibly in the heir, which goes on with the holder's result. */
  passTo(heir: Edition.AnyFiber): Effect.Effect<void>
  /** Runs before an error handler that ends the holder. Succeeds with the loss that has interrupted it, if any. */
  beforeLastCatch(): Effect.Effect<LockLostError | undefined>
}

/** Each lock, and the hook before the handler that was the fiber's last step when it got that lock. */
type Locks = Map<Held, object | undefined>

/** One observer for each fiber, because removing one of thousands is slow. */
const locksByFiber = new WeakMap<Edition.AnyFiber, Locks>()

/** Run it in the fiber. Succeeds with a function that ends it, and does not keep the fiber in memory. */
export const follow = (fiber: Edition.AnyFiber, held: Held): Effect.Effect<() => void> =>
  Effect.flatMap(canHookLastCatch, (canHook) => {
    const known = locksByFiber.get(fiber)
    const locks = known ?? observeEnd(fiber)
    locks.set(held, canHook ? Edition.Internals.hookLastCatch?.(fiber, failWithLoss(locks)) : undefined)
    return Effect.as(known === undefined ? observeHeirs(fiber, locks) : Effect.void, remover(locks, held))
  })

// The closures of one function share their variables, so each of these has a function of its own.

const remover = (locks: Locks, held: Held) => (): void => void locks.delete(held)

const observeEnd = (fiber: Edition.AnyFiber): Locks => {
  const locks: Locks = new Map()
  locksByFiber.set(fiber, locks)
  fiber.addObserver(() => locks.forEach((_, held) => held.onHolderEnd()))
  return locks
}

const observeHeirs = (fiber: Edition.AnyFiber, locks: Locks): Effect.Effect<void> =>
  Effect.flatMap(
    canFindHeirs,
    (canFind) => canFind ? Edition.Internals.observeHeirs(fiber, hasAny(locks), passOn(locks)) : Effect.void
  )

const hasAny = (locks: Locks) => (): boolean => locks.size > 0

const passOn = (locks: Locks) => (heir: Edition.AnyFiber): Effect.Effect<void> => {
  const passing = [...locks.keys()].filter((held) => held.encloses(heir))
  return Effect.uninterruptible(Effect.forEach(passing, (held) => held.passTo(heir), { discard: true }))
}

/**
 * The fiber of a stream's stage passes a failure on in its last step, which an interruption would skip. A handler that
 * does not enclose the acquisition must not get the loss, because the fiber would go on as if it had the lock.
 */
const failWithLoss = (locks: Locks) => (hook: object): Effect.Effect<void, LockLostError> => {
  const enclosed = [...locks].flatMap(([held, its]) => its === hook ? [held] : [])
  return Effect.flatMap(Effect.forEach(enclosed, (held) => held.beforeLastCatch()), (losses) => {
    const lost = losses.find(Boolean)
    return lost === undefined ? Effect.void : Effect.fail(lost)
  })
}
