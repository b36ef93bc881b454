/**
 * Random walks through a pure machine, and the table of what was seen on them. docs/internals/protocol/process.md shows that
 * table, so it says what the code does. `npm run generate` writes it anew.
 */
import * as FastCheck from "fast-check"

/** One step of a walk: what happened, and between which states. */
export interface Move {
  readonly from: string
  readonly event: string
  readonly to: string
}

/** The sample is the same on every run. */
export const sample = <A>(walks: FastCheck.Arbitrary<A>): Promise<ReadonlyArray<A>> =>
  FastCheck.sample(walks, { numRuns: 30_000, seed: 1 })

/** Longer lists are in the table. */
const label = (events: ReadonlySet<string>): string =>
  events.size > 3 ? `${events.size} events` : [...events].sort().join("\\n")

/** An arrow between two states for the events that lead from one to the other, in the language of D2. */
export const graph = (states: ReadonlyArray<string>, moves: Iterable<Move>): string => {
  const arrows = new Map<string, Set<string>>()
  for (const { event, from, to } of moves) {
    if (from === to) continue
    const arrow = `${from} -> ${to}`
    arrows.set(arrow, (arrows.get(arrow) ?? new Set()).add(event))
  }
  const lines = [...arrows].sort().map(([arrow, events]) => `${arrow}: "${label(events)}"`)
  return ["# Written by npm run generate.", "direction: right", ...states, ...lines, ""].join("\n")
}

/** A row for each event that leads from a state to another, and a column for each state. */
export const table = (states: ReadonlyArray<string>, moves: Iterable<Move>): string => {
  const rows = new Map<string, Map<string, Set<string>>>()
  for (const { event, from, to } of moves) {
    if (from === to) continue
    const row = rows.get(event) ?? new Map<string, Set<string>>()
    rows.set(event, row)
    const cell = row.get(from) ?? new Set()
    row.set(from, cell)
    cell.add(to)
  }
  const line = (cells: ReadonlyArray<string>) => `| ${cells.join(" | ")} |`
  const body = [...rows].sort(([a], [b]) => a < b ? -1 : 1).map(([event, row]) =>
    line([
      `\`${event}\``,
      ...states.map((from) => states.filter((to) => row.get(from)?.has(to)).join(", "))
    ])
  )
  return [line(["event", ...states]), line(["---", ...states.map(() => "---")]), ...body].join("\n")
}
