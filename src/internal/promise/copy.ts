/**
 * Copies parsed JSON, because the callers of one process share a value, and promise code does not expect that. Strings
 * are immutable and stay shared, so this is much faster than parsing again.
 */
export const copyOf = <A>(json: A): A => measuredCopyOf(json).copy

/** `size` is the number of values in the copy, at any depth. */
export const measuredCopyOf = <A>(json: A): { readonly copy: A; readonly size: number } => {
  const root = { json }
  let size = 0
  // A loop, because JSON can be nested more deeply than a recursion could follow.
  const copies: Array<Record<string, unknown> | Array<unknown>> = [root]
  const shallowCopyOf = (value: object) => {
    // The spread keeps a field named `__proto__` a field, so an assignment to it cannot set the prototype.
    const copy = Array.isArray(value) ? value.slice() : { ...value }
    copies.push(copy)
    return copy
  }
  for (let copy = copies.pop(); copy !== undefined; copy = copies.pop()) {
    if (Array.isArray(copy)) {
      size += copy.length
      for (let i = 0; i < copy.length; i++) {
        const item = copy[i]
        if (isNested(item)) copy[i] = shallowCopyOf(item)
      }
    } else {
      for (const name in copy) {
        size++
        const field = copy[name]
        if (isNested(field) && Object.hasOwn(copy, name)) copy[name] = shallowCopyOf(field)
      }
    }
  }
  return { copy: root.json, size }
}

export const isNested = (value: unknown): value is object => typeof value === "object" && value !== null
