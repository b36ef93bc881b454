/** Computes the figures of a round from the results of the processes. */
import type { LockEvent } from "../../test/support/history.js"
import { checkFencing, checkMutualExclusion } from "../../test/support/history.js"
import type { Turn } from "../contender.js"
import type { Sample } from "../scenario.js"
import type { Outcome } from "./group.js"
import { jain, quantile, sum } from "./stats.js"
import type { ContendWork } from "./work.js"

const unless = (isRight: boolean, wrong: string): ReadonlyArray<string> => isRight ? [] : [wrong]

/** The speed of uncontended locks, and the cost of each. */
export const ofCycles = (
  { commands, cpuMicros, executions, redisMicros, seconds }: Outcome,
  callers: number
): Sample => ({
  figures: {
    speed: executions / seconds,
    latency: 1000 * seconds * callers / executions,
    cpuMicros: cpuMicros / executions,
    commands: commands / executions,
    redisMicros: redisMicros / executions
  },
  wrong: []
})

/**
 * Returns the turns of all processes, ordered by their start. The numbers of waiters continue from process to process.
 */
const turnsOf = (outcome: Outcome, waiters: number): ReadonlyArray<Turn> =>
  outcome.processes
    .flatMap(({ turns }, index) => turns.map((turn) => ({ ...turn, waiter: index * waiters + turn.waiter })))
    .sort((a, b) => a.enteredAt - b.enteredAt)

const historyOf = (key: string, turns: ReadonlyArray<Turn>): ReadonlyArray<LockEvent> =>
  turns.flatMap(({ enteredAt, fence, leftAt, waiter }, index): ReadonlyArray<LockEvent> => [
    { type: "enter", key, process: `waiter ${waiter}`, fence: fence ?? index, at: enteredAt },
    { type: "leave", key, process: `waiter ${waiter}`, fence: fence ?? index, at: leftAt }
  ])

const wrongWith = (work: ContendWork, turns: ReadonlyArray<Turn>, processes: number): ReadonlyArray<string> => {
  const history = historyOf(work.key, turns)
  const overlaps = checkMutualExclusion(history, work.permits).length
  const isFenced = turns.some(({ fence }) => fence !== undefined)
  const fences = isFenced ? checkFencing(history).length : 0
  const waited = new Set(turns.map(({ waiter }) => waiter)).size
  return [
    ...unless(overlaps === 0, `${overlaps} overlaps`),
    ...unless(fences === 0, `${fences} wrong fences`),
    ...unless(waited === work.waiters * processes, `${work.waiters * processes - waited} waiters never served`)
  ]
}

/** Jain's index, divided by the highest value that is possible with whole turns. */
const fairness = (turns: ReadonlyArray<Turn>, waiters: number): number => {
  const shares = Array.from({ length: waiters }, () => 0)
  for (const { waiter } of turns) shares[waiter]!++
  return jain(shares) / jain(shares.map((_, waiter) => Math.floor((turns.length + waiter) / waiters)))
}

/** The figures of a contended lock, or of permits. */
export const ofContention = (outcome: Outcome, work: ContendWork): Sample => {
  const turns = turnsOf(outcome, work.waiters)
  const waits = turns.map(({ askedAt, enteredAt }) => (enteredAt - askedAt) / 1000)
  const first = turns[0]?.enteredAt ?? NaN
  const last = Math.max(...turns.slice(-100).map(({ leftAt }) => leftAt))
  const seconds = (last - first) / 1e6
  const held = sum(turns.map(({ enteredAt, leftAt }) => leftAt - enteredAt)) / 1e6
  return {
    figures: {
      speed: turns.length / seconds,
      idle: (work.permits * seconds - held) * 1000 / (turns.length - 1),
      hold: held * 1000 / turns.length,
      waitP50: quantile(waits, 0.5),
      waitP99: quantile(waits, 0.99),
      waitMax: quantile(waits, 1),
      fairness: fairness(turns, work.waiters * outcome.processes.length),
      cpuMicros: outcome.cpuMicros / turns.length,
      commands: outcome.commands / turns.length,
      redisMicros: outcome.redisMicros / turns.length
    },
    wrong: wrongWith(work, turns, outcome.processes.length)
  }
}
