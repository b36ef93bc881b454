import { Buffer } from "node:buffer"
import { isDate, isMap, isSet, isUint8Array } from "node:util/types"
import type { Schemas } from "./payload.js"

/** A copy would lose the classes of a `success` schema, whose types are read-only. */
export const isCopied = (schemas: Schemas | undefined): boolean => schemas?.success === undefined

/** This many bytes take about as much memory as one value. */
const bytesPerValue = 32

/**
 * Copies a decoded result, because the callers of one process share a value, and each may change its own.
 * Strings are immutable and stay shared, so this is much faster than decoding again.
 */
export const copyOf = <A>(result: A): A => measuredCopyOf(result).copy

/** `size` is the number of values in the copy, at any depth. */
export const measuredCopyOf = <A>(result: A): { readonly copy: A; readonly size: number } => {
  const root = { result }
  let size = 0
  // A loop, because a result can be nested more deeply than a recursion could follow.
  const copies: Array<Record<string, unknown> | Array<unknown>> = [root]
  // Maps and sets stay empty until the loop has copied their items.
  const fills: Array<() => void> = []
  const fillLater = <C, Item>(empty: C, items: Array<Item>, add: (collection: C, item: Item) => void): C => {
    copies.push(items)
    fills.push(() => items.forEach((item) => add(empty, item)))
    return empty
  }
  const builtInCopyOf = (value: object): object | undefined => {
    // Rows are full of bytes and dates, and each of the other checks is a call into C++.
    if (isUint8Array(value)) {
      size += Math.ceil(value.length / bytesPerValue)
      // `Buffer.from(value)` would use a pool, which the copy's `buffer` would expose. Reading `buffer` is slow.
      const bytes = Buffer.isBuffer(value) ? Buffer.alloc(value.length) : new Uint8Array(value.length)
      bytes.set(value)
      return bytes
    }
    if (value instanceof Date || isDate(value)) return new Date(value.getTime())
    if (isMap(value)) return fillLater(new Map<unknown, unknown>(), [...value], (map, entry) => map.set(...entry))
    return isSet(value) ? fillLater(new Set(), [...value], (set, item) => set.add(item)) : undefined
  }
  const shallowCopyOf = (value: object): object => {
    // This spares most objects the slower checks.
    const builtIn = Array.isArray(value) || value.constructor === Object ? undefined : builtInCopyOf(value)
    if (builtIn !== undefined) return builtIn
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
  for (const fill of fills) fill()
  return { copy: root.result, size }
}

export const isNested = (value: unknown): value is object => typeof value === "object" && value !== null
