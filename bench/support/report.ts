/** Turns results into tables. */
import type { ContenderId } from "../contenders/index.js"
import type { Column } from "../scenario.js"
import type { Played, Result } from "./play.js"
import { median } from "./stats.js"

const none = "–"

/** Formats a number with three significant digits, or with separators for thousands. */
export const format = (value: number): string =>
  Number.isInteger(value) || Math.abs(value) >= 1000
    ? Math.round(value).toLocaleString("en-US")
    : value.toPrecision(3)

/** Formats the median, with the lowest and the highest value. */
const formatAll = (values: ReadonlyArray<number>): string =>
  values.length === 0
    ? none
    : values.length === 1 || Math.min(...values) === Math.max(...values)
    ? format(median(values))
    : `${format(median(values))} (${format(Math.min(...values))}–${format(Math.max(...values))})`

/** Returns a figure of all rounds, divided by that of another contender in the same round. */
const valuesOf = (played: Played, figure: string, divisor: Played | undefined): ReadonlyArray<number> =>
  played.samples.flatMap((sample, round) => {
    const value = sample?.figures[figure]
    const by = divisor === undefined ? 1 : divisor.samples[round]?.figures[figure]
    return value === undefined || by === undefined ? [] : [value / by]
  })

const find = ({ played }: Result, id: ContenderId | undefined) => played.find((one) => one.id === id)

const cellOf = (result: Result, played: Played, { figure, of }: Column): string =>
  formatAll(valuesOf(played, figure, find(result, of)))

/** Lists each different error once, with its number. */
const summary = (wrong: ReadonlyArray<string>): string =>
  [...new Set(wrong)].slice(0, 3)
    .map((what) => {
      const times = wrong.filter((other) => other === what).length
      return times === 1 ? what : `${what} (${times} times)`
    })
    .join("; ")

const nameOf = ({ id, name, wrong }: Played): string => {
  const shown = id.startsWith("ours") ? `**${name}**` : name
  return wrong.length === 0 ? shown : `${shown} ✗ ${summary(wrong)}`
}

export const sectionOf = (result: Result): string => {
  const { notes, title } = result.scenario
  // A scenario, or a run with only some contenders, can lack the one that a column compares with.
  const columns = result.scenario.columns.filter(({ of }) => of === undefined || find(result, of) !== undefined)
  const header = ["", ...columns.map((column) => column.title)]
  const rows = result.played.map((played) => [nameOf(played), ...columns.map((one) => cellOf(result, played, one))])
  const table = [header, header.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`).join("\n")
  return [`## ${title}`, table, ...notes === undefined ? [] : [notes]].join("\n\n")
}
