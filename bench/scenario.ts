/** A scenario: its contenders, the work of a round, and the targets for the figures. */
import type { ContenderId } from "./contenders/index.js"
import type { Group } from "./support/group.js"

/** The result of a contender in one round. */
export interface Sample {
  readonly figures: Readonly<Record<string, number>>
  /** Errors of the round. With any of these, the figures are worthless. */
  readonly wrong: ReadonlyArray<string>
}

export interface Column {
  /** The name of a figure in a sample. */
  readonly figure: string
  readonly title: string
  /** The figure is divided by that of this contender in the same round. */
  readonly of?: ContenderId | undefined
}

/** The target for a figure of this library. */
export interface Target {
  readonly figure: string
  readonly by?: ContenderId | undefined
  readonly of?: ContenderId | undefined
  readonly what: string
  readonly atLeast?: number | undefined
  readonly atMost?: number | undefined
}

/** A pace must be within 3 % of that of the last release. */
export const noSlower = (figure: string, by: ContenderId = "ours", of: ContenderId = "released"): Target => ({
  ...{ figure, by, of },
  what: "of the pace of the last release",
  atLeast: 0.97
})

/** A time must be within 3 % of that of the last release. */
export const noLonger = (figure: string): Target => ({
  figure,
  of: "released",
  what: "of the time of the last release",
  atMost: 1.03
})

export interface Scenario {
  readonly title: string
  readonly contenders: ReadonlyArray<ContenderId>
  readonly rounds: number
  /** The number of first rounds whose results are dropped. */
  readonly warmups?: number | undefined
  /**
   * Runs once for each contender before the rounds, and is not measured. A service runs for days, but its code is
   * compiled only after some thousands of operations.
   */
  readonly warmUp?: ((group: Group) => Promise<unknown>) | undefined
  readonly play: (group: Group, round: number) => Promise<Sample>
  readonly columns: ReadonlyArray<Column>
  readonly targets: ReadonlyArray<Target>
  readonly notes?: string | undefined
}

export interface Chart {
  /** The name of the file, without its extension. */
  readonly name: string
  readonly figure: string
  readonly title: string
  readonly yTitle: string
}

/** Measures how figures grow with a quantity. Each chart has a line for each contender. */
export interface Sweep {
  readonly xTitle: string
  readonly charts: ReadonlyArray<Chart>
  readonly contenders: ReadonlyArray<ContenderId>
  readonly points: ReadonlyArray<number>
  readonly play: (group: Group, point: number) => Promise<Sample["figures"]>
}

const known: ReadonlySet<ContenderId> = new Set(
  ["ours", "oursByPromise", "raw", "rawEffect", "luaQueue", "redisSemaphore", "redlock"]
)

/** A quick run takes a minute. It has this library, two bare commands, one floor, and the two most used peers. */
export const playing = (quick: boolean, all: ReadonlyArray<ContenderId>): ReadonlyArray<ContenderId> =>
  quick ? all.filter((id) => known.has(id)) : all
