/** Small functions on plain values that Effect does not have. */
import * as Option from "effect/Option"

/** Creates a value at its first use. Imports stay cheap, because few programs use everything. */
export const lazy = <A extends object | string>(make: () => A): () => A => {
  let made: A | undefined
  return () => made ??= make()
}

/** Leaves out the options that are `undefined`, so that they do not override a default in a spread. */
export const withoutUndefined = <O extends object>(options: O | undefined): Partial<O> =>
  // SAFETY: these are some of the entries of O.
  Object.fromEntries(Object.entries(options ?? {}).filter(([, value]) => value !== undefined)) as Partial<O>

/** `None` if the text is not JSON. */
export const parseJson = Option.liftThrowable((text: string): unknown => JSON.parse(text))
