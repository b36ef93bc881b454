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
export const measuredCopyOf = <A>(result: A): { readonly copy: A; readonly size: number } => new Copy(result)

type Container = Record<string, unknown> | Array<unknown>

/** A class, because the closures of a function would take as much memory as the copy of a small result. */
class Copy<A> {
  readonly copy: A
  size = 1
  /** Those whose items are still the originals. A result can be nested more deeply than a recursion could follow. */
  private readonly unfinished: Array<Container> = []
  /** Maps and sets stay empty until their items are copied. */
  private fills: Array<() => void> | undefined

  constructor(result: A) {
    // SAFETY: a copy has the type of its original.
    this.copy = isNested(result) ? this.shallowCopyOf(result) as A : result
    for (let next = this.unfinished.pop(); next !== undefined; next = this.unfinished.pop()) {
      if (Array.isArray(next)) this.finishArray(next)
      else this.finishObject(next)
    }
    this.fills?.forEach((fill) => fill())
  }

  private finishArray(copy: Array<unknown>): void {
    this.size += copy.length
    for (let i = 0; i < copy.length; i++) {
      const item = copy[i]
      if (isNested(item)) copy[i] = this.shallowCopyOf(item)
    }
  }

  private finishObject(copy: Record<string, unknown>): void {
    for (const name in copy) {
      this.size++
      const field = copy[name]
      if (isNested(field) && Object.hasOwn(copy, name)) copy[name] = this.shallowCopyOf(field)
    }
  }

  private shallowCopyOf(value: object): object {
    // This spares most objects the slower checks.
    const builtIn = Array.isArray(value) || value.constructor === Object ? undefined : this.builtInCopyOf(value)
    if (builtIn !== undefined) return builtIn
    // The spread keeps a field named `__proto__` a field, so an assignment to it cannot set the prototype.
    const copy = Array.isArray(value) ? value.slice() : { ...value }
    this.unfinished.push(copy)
    return copy
  }

  private builtInCopyOf(value: object): object | undefined {
    // Rows are full of bytes and dates, and each of the other checks is a call into C++.
    if (isUint8Array(value)) {
      this.size += Math.ceil(value.length / bytesPerValue)
      // `Buffer.from(value)` would use a pool, which the copy's `buffer` would expose. Reading `buffer` is slow.
      const bytes = Buffer.isBuffer(value) ? Buffer.alloc(value.length) : new Uint8Array(value.length)
      bytes.set(value)
      return bytes
    }
    if (value instanceof Date || isDate(value)) return new Date(value.getTime())
    if (isMap(value)) return this.fillLater(new Map<unknown, unknown>(), [...value], (map, entry) => map.set(...entry))
    return isSet(value) ? this.fillLater(new Set(), [...value], (set, item) => set.add(item)) : undefined
  }

  private fillLater<C, Item>(empty: C, items: Array<Item>, add: (collection: C, item: Item) => void): C {
    this.unfinished.push(items)
    this.fills ??= []
    this.fills.push(() => items.forEach((item) => add(empty, item)))
    return empty
  }
}

export const isNested = (value: unknown): value is object => typeof value === "object" && value !== null
