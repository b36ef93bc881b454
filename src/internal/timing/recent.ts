/**
 * Remembers what has left the store recently. A server that takes over may lack the last writes of the one before, so
 * the engines send these requests once more (R41, server changes).
 */
import type * as Clock from "effect/Clock"
import { monotonic } from "./clock.js"

export class Recent<Item extends { readonly until: number }> {
  private items: Array<Item> = []
  private added = 0

  constructor(private readonly clock: Clock.Clock, private readonly max: number) {}

  /** The store has confirmed that the item has left. */
  add(item: Item): void {
    this.items[this.added++ % this.max] = item
  }

  /** The items whose entries may not have expired yet. */
  get unforgotten(): ReadonlyArray<Item> {
    const now = monotonic(this.clock)
    return this.items.filter(({ until }) => until > now)
  }

  /** Removes and returns those that are wanted. An item is added again when the store confirms it again. */
  take(isWanted: (item: Item) => boolean): ReadonlyArray<Item> {
    const taken = new Set(this.unforgotten.filter(isWanted))
    // The oldest of the others comes first, so that it is still the first to be overwritten.
    const oldest = this.added % this.max
    this.items = [...this.items.slice(oldest), ...this.items.slice(0, oldest)].filter((item) => !taken.has(item))
    this.added = this.items.length
    return [...taken]
  }
}
