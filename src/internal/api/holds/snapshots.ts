/**
 * Tells a fork which locks it was forked under (G88, re-entrancy).
 *
 * On Effect 4 the snapshots are in the fiber's context, beside all services of the program. Adding an entry is cheap
 * there, but listing or removing entries visits every service. So outdated snapshots stay until several have piled up.
 */
import * as Edition from "#edition"
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import { makeSecret } from "../../util/tokens.js"
import { lazy } from "../../util/values.js"
import type { HoldIndex } from "./holdIndex.js"

/** A program can load two copies of the library, whose keys in a context must differ. */
export const namespace = lazy(() => `effect-dlock/${makeSecret()}`)

/** A fork inherits only the locks taken before it was forked: the `holds` up to `number`. */
export class Snapshot {
  /** With a key of its own, a snapshot survives a `provide` of a context that was captured under another lock. */
  readonly key: string

  constructor(name: string, readonly holds: HoldIndex, readonly number: number) {
    this.key = `${namespace()}/${name}`
  }
}

/**
 * Each new snapshot also fills a cell, and the snapshots are pruned when none is free. A counter would not do,
 * because a `provide` of a captured context would set it back.
 */
const cells = lazy(() =>
  Arr.makeBy(
    8,
    (i) => Context.Reference<Snapshot | undefined>(`${namespace()}/cell/${i}`, { defaultValue: () => undefined })
  )
)

const add = (inherited: Context.Context<never>, snapshot: Snapshot) =>
  Edition.addByKey(inherited, snapshot.key, snapshot)

/** Adds the snapshot, or replaces the one with the same key. */
export const withSnapshot = (inherited: Context.Context<never>, snapshot: Snapshot): Context.Context<never> => {
  for (const cell of cells()) {
    const present = Context.get(inherited, cell)
    if (present === snapshot) return inherited
    if (present === undefined || present.key === snapshot.key) {
      return add(Context.add(inherited, cell, snapshot), snapshot)
    }
  }
  const needed = snapshotsIn(inherited).filter(({ holds }) => !holds.isEmpty).sort((a, b) => a.number - b.number)
  return withSnapshot(needed.reduce(add, Context.add(withoutSnapshots(inherited), cells()[0], needed[0])), snapshot)
}

/** The first cell has it, so that a fiber can tell cheaply whether it has inherited any snapshot. */
export const oldestSnapshotIn = (inherited: Context.Context<never>): Snapshot | undefined =>
  Context.get(inherited, cells()[0])

/** The latest snapshot of each fiber. */
export const snapshotsIn = (inherited: Context.Context<never>): ReadonlyArray<Snapshot> => {
  if (oldestSnapshotIn(inherited) === undefined) return []
  const latest = new Map<HoldIndex, Snapshot>()
  for (const value of Edition.servicesOf(inherited).values()) {
    if (value instanceof Snapshot && value.number > (latest.get(value.holds)?.number ?? 0)) {
      latest.set(value.holds, value)
    }
  }
  return [...latest.values()]
}

export const withoutSnapshots = (inherited: Context.Context<never>): Context.Context<never> =>
  Context.makeUnsafe(new Map([...Edition.servicesOf(inherited)].filter(([, value]) => !(value instanceof Snapshot))))
