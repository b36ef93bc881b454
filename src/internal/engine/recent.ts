/**
 * Remembers what has left the store recently. A server that takes over may lack the last writes of the one before, so
 * the engines send these requests once more (R41).
 */
import type * as Clock from "effect/Clock"
import { monotonic } from "./clock.js"

export class Recent<Item extends { readonly until: number }> {
  private readonly items: Array<Item> = []
  private added = 0

  constructor(
    private readonly clock: Clock.Clock,
    private readonly max: number,
    /**
     * Returns what to keep of an item. It may overwrite `oldest` and return that, because V8 copies a new object in
     * each of the next two garbage collections.
     */
    private readonly keep: (item: Item, oldest: Item | undefined) => Item = (item) => item
  ) {}

  /** The store has confirmed that the item has left. */
  add(item: Item): void {
    const at = this.added++ % this.max
    this.items[at] = this.keep(item, this.items[at])
  }

  /** The items that a store may still know. */
  get unforgotten(): ReadonlyArray<Item> {
    const now = monotonic(this.clock)
    return this.items.filter(({ until }) => until > now)
  }

  /** Returns these items and clears the list. An item is added again when the store confirms it again. */
  take(): ReadonlyArray<Item> {
    const items = this.unforgotten
    this.items.length = 0
    this.added = 0
    return items
  }
}
