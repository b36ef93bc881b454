/**
 * Assertions for what the types cannot rule out. A broken one is a bug of this library, so it becomes a defect of the
 * one call that met it, instead of a made-up value that other code would trust.
 */

export class AssertionError extends Error {
  override readonly name = "AssertionError"

  constructor(expected: string) {
    super(`effect-dlock: expected that ${expected}. This is a bug, please report it`)
  }
}

/** `expected` completes the sentence "expected that", and contains no token. */
export function assert(condition: boolean, expected: string): asserts condition {
  if (!condition) throw new AssertionError(expected)
}

export const defined = <A>(value: A | undefined, expected: string): A => {
  assert(value !== undefined, expected)
  return value
}
