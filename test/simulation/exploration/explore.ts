/** Visits every reachable state, breadth first, so the first failure has the shortest trace. */
import type { Decisions } from "./decisions.js"
import type { Move, World } from "./model.js"
import { begin, keyOf, movesOf, Play, primaryOf } from "./model.js"
import type { MoveRule, StateRule } from "./rules.js"

interface Visit {
  readonly world: World
  readonly from?: readonly [Visit, move: string]
}

const traceOf = ({ from }: Visit): ReadonlyArray<string> => from === undefined ? [] : [...traceOf(from[0]), from[1]]

/** `trace` is empty if all rules hold. Otherwise its last line says which is broken. */
export const explore = (
  sentinels: number,
  decisions: Decisions,
  rules: { readonly states?: ReadonlyArray<StateRule>; readonly moves?: ReadonlyArray<MoveRule> }
): { readonly states: number; readonly trace: ReadonlyArray<string> } => {
  const visits = new Map<string, Visit>([[keyOf(begin(sentinels)), { world: begin(sentinels) }]])
  const moves: Array<ReadonlyArray<Move>> = []
  // The iterator of a map also yields what is added meanwhile.
  for (const [keyBefore, visit] of visits) {
    const before = visit.world
    for (const [move, run] of moves[before.failovers] ??= movesOf(before, primaryOf(before))) {
      const play = new Play(before, decisions)
      run(play)
      const { world } = play
      const key = keyOf(world)
      if (key === keyBefore) continue
      const isNew = !visits.has(key)
      const broken = rules.moves?.map((rule) => rule(before, move, world)).find(Boolean) ??
        (isNew ? rules.states?.map((rule) => rule(world)).find(Boolean) : undefined)
      if (broken !== undefined) return { states: visits.size, trace: [...traceOf(visit), move, broken] }
      if (isNew) visits.set(key, { world, from: [visit, move] })
    }
  }
  return { states: visits.size, trace: [] }
}
