/** Follows the fiber that holds scoped locks to its end, and on to the caller of a race that it wins (R83, scoped locks). */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import type { ScopeAbilities } from "../../runtime/assumptions.js"

/** A scoped lock of that fiber. */
export interface Held {
  onHolderEnd(): void
  /** Whether the fiber runs in the lock's scope. */
  encloses(fiber: Edition.AnyFiber): boolean
  /** Call it in the heir, which goes on with the holder's result, and run the result at once. */
  passTo(heir: Edition.AnyFiber): Effect.Effect<void>
  /** Set once its loss has interrupted the holder. Run it there. */
  readonly withdrawal: Effect.Effect<void> | undefined
}

/** The scoped locks of one fiber. They share its observers, because removing one of thousands is slow. */
export class Locks implements Edition.Internals.Legacy {
  /** Each lock, and the hook before the handler that was the fiber's last step when it got that lock. */
  readonly #hooks = new Map<Held, object | undefined>()

  /** Call it in the fiber. The result does not keep that in memory. */
  static add(fiber: Edition.AnyFiber, held: Held, can: ScopeAbilities): Locks {
    let locks = locksByFiber.get(fiber)
    if (locks === undefined) {
      locksByFiber.set(fiber, locks = new Locks())
      fiber.addObserver(locks.#onEnd)
      if (can.findHeirs) Edition.Internals.observeHeirs(fiber, locks)
    }
    locks.#hooks.set(
      held,
      can.hookLastCatch ? Edition.Internals.hookLastCatch?.(fiber, locks.#withdrawals) : undefined
    )
    return locks
  }

  delete(held: Held): void {
    this.#hooks.delete(held)
  }

  get isEmpty(): boolean {
    return this.#hooks.size === 0
  }

  passTo(heir: Edition.AnyFiber): Effect.Effect<void> {
    const passing = [...this.#hooks.keys()].filter((held) => held.encloses(heir))
    const pass = (held: Held) => Effect.suspend(() => held.passTo(heir))
    const [only] = passing
    // `forEach` would cost as much as the rest.
    return Effect.uninterruptible(
      only && passing.length === 1 ? pass(only) : Effect.forEach(passing, pass, { discard: true })
    )
  }

  readonly #onEnd = (): void => this.#hooks.forEach((_, held) => held.onHolderEnd())

  /**
   * A concurrent stage tells its stream of its end in a `catchCause`, which a pending interruption would skip. A handler
   * that does not enclose the acquisition must not run, because the fiber would go on as if it had the lock.
   */
  readonly #withdrawals = (hook: object): ReadonlyArray<Effect.Effect<void>> =>
    [...this.#hooks].flatMap(([held, its]) => its === hook && held.withdrawal || [])
}

const locksByFiber = new WeakMap<Edition.AnyFiber, Locks>()
