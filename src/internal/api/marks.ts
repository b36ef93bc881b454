/**
 * Tells a fork which locks it was forked under (G88, re-entrancy).
 *
 * On Effect 4 the marks are in the fiber's context, beside all services of the program. Adding an entry is cheap there,
 * but listing or removing entries visits every service. So an outdated mark stays until several have piled up.
 */
import * as Edition from "#edition"
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import { lazy } from "../runtime/helpers.js"
import { makeSecret } from "../runtime/tokens.js"
import type { HoldIndex } from "./holdIndex.js"

/** A program can load two copies of the library, whose keys in a context must differ. */
export const namespace = lazy(() => `effect-dlock/${makeSecret()}`)

/** A fork inherits only the locks taken before it was forked: the `holds` up to `number`. */
export class Mark {
  /** With a key of its own, a mark survives a `provide` of a context that was captured under another lock. */
  readonly key: string

  constructor(name: string, readonly holds: HoldIndex, readonly number: number) {
    this.key = `${namespace()}/${name}`
  }
}

/**
 * Each new mark also fills a cell, and the marks are pruned when none is free. A counter would not do, because a
 * `provide` of a captured context would set it back.
 */
const cells = lazy(() =>
  Arr.makeBy(
    8,
    (i) => Context.Reference<Mark | undefined>(`${namespace()}/cell/${i}`, { defaultValue: () => undefined })
  )
)

const add = (inherited: Context.Context<never>, mark: Mark) => Edition.addByKey(inherited, mark.key, mark)

/** Adds the mark, or replaces the one with the same key. */
export const withMark = (inherited: Context.Context<never>, mark: Mark): Context.Context<never> => {
  for (const cell of cells()) {
    const present = Context.get(inherited, cell)
    if (present === mark) return inherited
    if (present === undefined || present.key === mark.key) return add(Context.add(inherited, cell, mark), mark)
  }
  const needed = marksIn(inherited).filter(({ holds }) => !holds.isEmpty).sort((a, b) => a.number - b.number)
  return withMark(needed.reduce(add, Context.add(withoutMarks(inherited), cells()[0], needed[0])), mark)
}

/** The first cell has it, so that a fiber can tell cheaply whether it has inherited any mark. */
export const oldestMarkIn = (inherited: Context.Context<never>): Mark | undefined => Context.get(inherited, cells()[0])

/** The latest mark of each fiber. */
export const marksIn = (inherited: Context.Context<never>): ReadonlyArray<Mark> => {
  if (oldestMarkIn(inherited) === undefined) return []
  const latest = new Map<HoldIndex, Mark>()
  for (const value of Edition.servicesOf(inherited).values()) {
    if (value instanceof Mark && value.number > (latest.get(value.holds)?.number ?? 0)) latest.set(value.holds, value)
  }
  return [...latest.values()]
}

export const withoutMarks = (inherited: Context.Context<never>): Context.Context<never> =>
  Context.makeUnsafe(new Map([...Edition.servicesOf(inherited)].filter(([, value]) => !(value instanceof Mark))))
