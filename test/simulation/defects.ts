/**
 * Sees each defect at the moment when it arises, because the code under test may catch it before it ends a fiber.
 * Neither the library nor Effect has a hook for that, so this intercepts their constructors. `host.test.ts` checks
 * that it works on both editions.
 */
import * as Cause from "effect/Cause"
import { AssertionError } from "../../src/internal/diagnostics/assert.js"

let watcher: ((defect: unknown) => void) | undefined

/** Calls `onDefect` for each broken assertion and each `Die` inside `run`, and for what `run` throws. */
export const watching = (onDefect: (defect: unknown) => void, run: () => void): void => {
  const outer = watcher
  watcher = onDefect
  try {
    run()
  } catch (defect) {
    onDefect(defect)
  } finally {
    watcher = outer
  }
}

/** Puts a class between `child` and its parent, which sees the arguments of `super`. */
const intercept = (child: object, defectOf: (made: object, args: ReadonlyArray<unknown>) => unknown): void => {
  const Parent: new(...args: ReadonlyArray<unknown>) => object = Object.getPrototypeOf(child)
  Object.setPrototypeOf(
    child,
    class extends Parent {
      constructor(...args: ReadonlyArray<unknown>) {
        super(...args)
        watcher?.(defectOf(this, args))
      }
    }
  )
}

intercept(AssertionError, (error) => error)

const sample = Object(Cause.die(undefined))
if ("reasons" in sample) {
  intercept(sample.reasons[0].constructor, (_, [_tag, _annotations, defect]) => defect)
} else {
  // Effect 3 assigns the defect to a plain object.
  Object.defineProperty(Object.getPrototypeOf(sample), "defect", {
    configurable: true,
    set(defect: unknown) {
      Object.defineProperty(this, "defect", { value: defect, configurable: true, enumerable: true, writable: true })
      watcher?.(defect)
    }
  })
}
