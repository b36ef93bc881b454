/** A binary heap, ordered by `wakeAt`. Each item knows its index, so moving and removing it takes O(log n). */
export interface Scheduled {
  /** When the item needs attention. Change it only through `set`. */
  wakeAt: number
  /** The index in the heap, or -1. */
  index: number
}

export interface Heap<A extends Scheduled> {
  readonly peek: () => A | undefined
  /** Adds or moves an item. `Infinity` removes it. */
  readonly set: (item: A, wakeAt: number) => void
}

export const makeHeap = <A extends Scheduled>(): Heap<A> => {
  const items: Array<A> = []

  const put = (item: A, index: number): void => {
    items[index] = item
    item.index = index
  }
  const up = (item: A, from: number): number => {
    let index = from
    while (index > 0) {
      const parent = items[(index - 1) >> 1]
      if (parent === undefined || parent.wakeAt <= item.wakeAt) break
      const parentPlace = parent.index
      put(parent, index)
      index = parentPlace
    }
    return index
  }
  const down = (item: A, from: number): number => {
    let index = from
    for (;;) {
      const left = items[2 * index + 1]
      const right = items[2 * index + 2]
      const child = right !== undefined && left !== undefined && right.wakeAt < left.wakeAt ? right : left
      if (child === undefined || child.wakeAt >= item.wakeAt) return index
      const childPlace = child.index
      put(child, index)
      index = childPlace
    }
  }
  const sift = (item: A, index: number): void => {
    put(item, index)
    put(item, down(item, up(item, index)))
  }
  const remove = (item: A): void => {
    const index = item.index
    const last = items.pop()
    item.index = -1
    if (last !== undefined && last !== item) sift(last, index)
  }

  return {
    peek: () => items[0],
    set: (item, wakeAt) => {
      item.wakeAt = wakeAt
      if (wakeAt === Infinity) {
        if (item.index >= 0) remove(item)
      } else {
        sift(item, item.index >= 0 ? item.index : items.length)
      }
    }
  }
}
