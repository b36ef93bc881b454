/** What `dlock top` shows, and how keys change it. This module uses neither the terminal nor Redis. */
import { displayWidth } from "effect/cli/CliOutput"
import * as Option from "effect/Option"
import * as Order from "effect/Order"
import type { UserInput } from "effect/Terminal"
import type { Row } from "../shared/view.js"
import { formatRow, header } from "../shared/view.js"

const longestFirst = (of: (row: Row) => number) => Order.mapInput(Order.flip(Order.Number), of)

/** In the order in which `s` selects them. */
const sorts = {
  since: longestFirst(({ heldFor }) => heldFor),
  waiting: longestFirst(({ waiting }) => waiting),
  left: Order.mapInput(Order.Number, ({ remaining }: Row) => remaining),
  key: Order.mapInput(Order.String, ({ key }: Row) => key)
} satisfies Record<string, Order.Order<Row>>

type Sort = keyof typeof sorts

export interface Screen {
  readonly rows: ReadonlyArray<Row>
  readonly sort: Sort
  /** Shows only rows that contain this text. */
  readonly filter: string
  readonly isTyping: boolean
  /** The number of rows above the first visible one. */
  readonly scrollTop: number
  /** Why the rows are outdated, if they are. */
  readonly problem: string | undefined
  /** About the servers, or empty. */
  readonly notice: string
}

export const empty: Screen = {
  rows: [],
  sort: "since",
  filter: "",
  isTyping: false,
  scrollTop: 0,
  problem: undefined,
  notice: ""
}

const nextSort = (sort: Sort): Sort => {
  const names: ReadonlyArray<string> = Object.keys(sorts)
  // SAFETY: this is a name of `sorts`.
  return names[(names.indexOf(sort) + 1) % names.length] as Sort
}

const editFilter = (screen: Screen, { input, key }: UserInput): Screen => {
  if (key.name === "return" || key.name === "enter") return { ...screen, isTyping: false }
  if (key.name === "backspace") return { ...screen, filter: screen.filter.slice(0, -1) }
  const text = Option.getOrElse(input, () => "")
  return /^\P{Cc}$/u.test(text) ? { ...screen, filter: screen.filter + text, scrollTop: 0 } : screen
}

/** Returns `undefined` to quit. */
export const press = (screen: Screen, input: UserInput): Screen | undefined => {
  if (screen.isTyping) return editFilter(screen, input)
  const scroll = (by: number) => ({
    ...screen,
    scrollTop: Math.max(0, Math.min(screen.scrollTop + by, screen.rows.length - 1))
  })
  switch (input.key.name || Option.getOrUndefined(input.input)) {
    case "q":
      return undefined
    case "s":
      return { ...screen, sort: nextSort(screen.sort), scrollTop: 0 }
    case "/":
      return { ...screen, filter: "", isTyping: true }
    case "down":
      return scroll(1)
    case "up":
      return scroll(-1)
    case "pagedown":
      return scroll(20)
    case "pageup":
      return scroll(-20)
    default:
      return screen
  }
}

const graphemes = new Intl.Segmenter()

const truncate = (line: string, columns: number): string => {
  let width = 0
  let text = ""
  for (const { segment: character } of graphemes.segment(line)) {
    width += displayWidth(character)
    if (width > columns) break
    text += character
  }
  return text
}

const summary = ({ filter, isTyping, problem, rows, sort }: Screen): string => {
  const held = rows.filter(({ holders }) => holders > 0).length
  const delayed = rows.filter(({ expired }) => expired > 0).length
  const keys = delayed === 0 ? `${held} held` : `${held} held, ${delayed} in lockDelay`
  const waiting = rows.reduce((sum, row) => sum + row.waiting, 0)
  const filtered = isTyping || filter !== "" ? `filter: ${filter}${isTyping ? "_" : ""}` : "/ filters"
  return problem ?? `${keys}, ${waiting} waiting   sorted by ${sort}, s changes it   ${filtered}   q quits`
}

/** The rows that match the filter, in order, below the column names. */
export const tableOf = ({ scrollTop, filter, rows, sort }: Screen, height = Infinity): ReadonlyArray<string> => {
  const shown = rows.filter(({ key, kind, metadata }) => `${kind} ${key} ${metadata}`.includes(filter))
  return [header, ...shown.sort(sorts[sort]).slice(scrollTop, scrollTop + height - 1).map(formatRow)]
}

/** Renders the lines that fit. */
export const render = (
  screen: Screen,
  { columns, rows }: { readonly columns: number; readonly rows: number }
): ReadonlyArray<string> =>
  [summary(screen), screen.notice, ...tableOf(screen, rows - 2)].slice(0, rows).map((line) => truncate(line, columns))
