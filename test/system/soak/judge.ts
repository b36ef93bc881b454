/**
 * Checks the record of a round against the invariants that must hold under any fault.
 *
 * Mutual exclusion has these exceptions:
 *
 * - If Redis has lost a lease and has no grace, its holder counts only until that loss. The time of each grant, by the
 *   server's clock, is read from its fencing token. A restart or a failover has a grace, unless a new process may have
 *   been the first on the server.
 * - After a planned failover of Sentinel, the old primary keeps accepting writes. Two holders are excused for only 2
 *   seconds, counted from when all sentinels have switched and no process has a fault.
 *
 * Nothing is excused for a stranger or a dead connection. Instead, these processes are spared the fault:
 *
 * - Those that have that address as a seed are refused until their first grant, because a new process trusts its seeds.
 * - With a client other than ioredis, a silent connection stays dead only after the first grant, because R53 (verified
 *   replacements) promises no recovery before the library has learned the database.
 */
import type { LockEvent } from "../../support/history.js"
import { checkFencing, checkMutualExclusion, untilDeath } from "../../support/history.js"
import type { Answer, Call, Heard, Loss, Record, Run, Span, Turn } from "./record.js"
import { answersOf, callsOf, runsOf, turnsOf } from "./record.js"

export interface Verdict {
  readonly violations: ReadonlyArray<string>
  readonly counts: { readonly [what: string]: number }
  /** Longest times, in milliseconds. */
  readonly longest: { readonly [what: string]: number }
}

/** Allows for delays on a machine with two busy cores. */
const slackMicros = 250_000

/** Longer than any queue in a round takes on a busy machine. Only a forgotten waiter waits this long. */
const longestWaitMicros = 60_000_000

const errors = ["BackendError", "LockLostError", "MultiLockError", "FanoutError"]

const overlap = (a: Span, b: Span): boolean => a.from < b.to && b.from < a.to

/** The faults that can explain a violation. A seed does not repeat the events, so the report must name them. */
const faultsBefore = ({ faults, ttl }: Record, at: number): ReadonlyArray<string> =>
  faults.filter((fault) => overlap(fault, { from: at - 2_000 * ttl, to: at }))
    .map(({ from, kind, process, to }) => `${kind} of ${process ?? "Redis"} [${from}, ${to})`)

// ------------------------------------------------------------------------------------------------------------ holds

interface Held {
  readonly key: string
  readonly process: string
  readonly token: string
  readonly from: number
  /** Infinity if a living process never reported the end of the hold. */
  readonly to: number
  readonly fence: number
  readonly writes: ReadonlyArray<number>
}

const heldIn = ({ asked, entered, leaving, left, process, renewed }: Turn): ReadonlyArray<Held> => {
  // A death is stamped before the signal is sent, so the process can still enter afterwards.
  if (entered === undefined || entered.at > (process.diedAt ?? Infinity)) return []
  const isDead = process.diedAt !== undefined
  const until = renewed?.until ?? entered.until
  const to = left?.at ?? leaving?.at ?? (isDead ? Math.min(until, process.diedAt) : Infinity)
  const common = { process: process.name, token: String(asked.turn), from: entered.at, to, writes: left?.writes ?? [] }
  return entered.fences.map(([key, fence]) => ({
    ...common,
    key: `${asked.what === "permit" ? "permit" : "lock"} ${key}`,
    fence
  }))
}

/** The holds of a call, which have no fencing tokens. Only a success proves that the keys were held to the end. */
const heldBy = ({ enteredAt, keys, leftAt, process, told }: Call, index: number): ReadonlyArray<Held> =>
  told !== "success" || enteredAt === undefined || leftAt === undefined ? [] : keys.map((key) => ({
    key: `lock ${key}`,
    process: process.name,
    token: `call ${index}`,
    from: enteredAt,
    to: leftAt,
    fence: NaN,
    writes: []
  }))

/**
 * Trims a hold to the time in which Redis remembered it. After a data loss Redis can grant the lock again, so the hold
 * counts only until the loss. A hold entered after the loss, through a late message, does not count at all; a grant
 * stays usable for a ttl. The fencing token gives the time of the grant by the server's clock.
 */
const remembered = (losses: ReadonlyArray<Loss>, ttl: number) => (held: Held): ReadonlyArray<Held> => {
  let to = held.to
  for (const loss of losses) {
    if (Number.isNaN(held.fence)) {
      if (overlap(held, { from: loss.from, to: loss.to + 1_000 * ttl })) return []
    } else if (held.fence <= loss.fence) {
      const isLate = held.from >= loss.from
      if (isLate && held.from < loss.to + 1_000 * ttl) return []
      if (isLate) continue
      to = Math.min(to, loss.from)
    }
  }
  return [to === held.to ? held : { ...held, to, writes: held.writes.filter((at) => at < to) }]
}

/** Whether the process may have used the server of a loss during its grace, without knowing the one before. */
const isNewAt = ({ from, to }: Loss, ttl: number) => (process: Heard): boolean => {
  const turns = turnsOf(process)
  const hadEntered = (what: string) =>
    turns.some(({ asked, entered }) => asked.what === what && entered !== undefined && entered.at < from)
  return (process.diedAt ?? Infinity) > from && turns.some(({ asked }) => asked.at < to + 1_000 * ttl) &&
    !["lock", "permit"].every(hadEntered)
}

/** The losses after which the guarantees allow a second holder. */
const unprotected = ({ losses, processes, ttl }: Record): ReadonlyArray<Loss> =>
  losses.filter((loss) => !loss.hasGrace || processes.some(isNewAt(loss, ttl)))

const eventsOf = ({ fence, from, key, process, to, token, writes }: Held): ReadonlyArray<LockEvent> => {
  const hold = { key, process, token, fence: Number.isNaN(fence) ? 0 : fence }
  return [
    { ...hold, type: "enter", at: from },
    ...writes.map((at): LockEvent => ({ ...hold, type: "write", at })),
    ...(to === Infinity ? [] : [{ ...hold, type: "leave", at: to } as const])
  ]
}

const judgeHolds = (record: Record, turns: ReadonlyArray<Turn>, calls: ReadonlyArray<Call>): ReadonlyArray<string> => {
  const deaths = new Map(
    record.processes.flatMap(({ diedAt, name }) => diedAt === undefined ? [] : [[name, diedAt] as const])
  )
  const held = [...turns.flatMap(heldIn), ...calls.flatMap(heldBy)].flatMap(remembered(unprotected(record), record.ttl))
  const historyOf = (belongs: (held: Held) => boolean) => untilDeath(held.filter(belongs).flatMap(eventsOf), deaths)
  const isPermit = ({ key }: Held) => key.startsWith("permit ")
  const isLock = (held: Held) => !isPermit(held)
  return [
    ...checkMutualExclusion(historyOf(isPermit), record.permits),
    ...checkMutualExclusion(historyOf(isLock)),
    ...checkFencing(historyOf((held) => isLock(held) && !Number.isNaN(held.fence)))
  ].map(({ at, message, rule }) => [`${rule}: ${message}`, ...faultsBefore(record, Number(at))].join(", after "))
}

/** Work that has entered and then ended before its last step. */
const wasStopped = ({ entered, leaving, left }: Turn): boolean =>
  entered !== undefined && leaving === undefined && left !== undefined

/** G115: work under a lost scoped lock stops, and its scope fails. No fault is an excuse. */
const judgeUnguarded = (turn: Turn): ReadonlyArray<string> => {
  const { asked, left, process } = turn
  if (left === undefined) return []
  const name = `${process.name}, ${asked.what} ${asked.turn}`
  return [
    ...left.stepsAfterLoss > 0 ? [`went on after its loss: ${name}, for ${left.stepsAfterLoss} steps`] : [],
    ...wasStopped(turn) && left.told !== "LockLostError" ? [`stopped, but told ${left.told}: ${name}`] : []
  ]
}

// ---------------------------------------------------------------------------------------------------------- flights

/**
 * For each run, when the first caller in its own process got the outcome. By then Redis has either executed the finish
 * or left it unanswered for `commandTimeout`.
 */
const firstAnswers = (runs: ReadonlyMap<string, Run>, answers: ReadonlyArray<Answer>): ReadonlyMap<string, number> => {
  const times = new Map<string, number>()
  for (const { name, process, to } of answers) {
    if (name === undefined || runs.get(name)?.process !== process) continue
    times.set(name, Math.min(to, times.get(name) ?? Infinity))
  }
  return times
}

const judgeFlights = (
  { commandTimeout, disagreements = [], faults, losses, ttl }: Record,
  runs: ReadonlyArray<Run>,
  answers: ReadonlyArray<Answer>
): ReadonlyArray<string> => {
  const byName = new Map(runs.map((run) => [run.name, run]))
  const reported = firstAnswers(byName, answers)
  const lease = 1_000 * ttl
  const violations: Array<string> = []
  const sorted = [...runs].sort((a, b) => a.from - b.from)
  // A job cannot detect a pause, and a process takes a while to detect a data loss.
  const isExcused = (run: Run) =>
    run.process.stops.some((stop) => overlap(stop, run)) ||
    losses.some((loss) => overlap(run, { from: loss.from - lease, to: loss.to + lease })) ||
    disagreements.some((disagreement) => overlap(run, disagreement))
  let longest: Run | undefined
  for (const run of sorted.filter((run) => !isExcused(run))) {
    if (longest !== undefined && run.from + slackMicros < longest.to) {
      violations.push(`runs meet: ${longest.name} until ${longest.to}, ${run.name} from ${run.from}`)
    }
    if (longest === undefined || run.to > longest.to) longest = run
  }
  for (const { from, name, process, told } of answers) {
    if (told !== "success" || name === undefined) continue
    const run = byName.get(name)
    if (run === undefined) {
      violations.push(`${process.name} was given ${name}, which no job has made`)
      continue
    }
    // Other processes can join until Redis has executed the finish, for at most one lease. On a busy machine that can
    // take long even without a fault, especially while processes start.
    const reportedAt = reported.get(name) ?? run.to
    const isDelayed = reportedAt - run.to >= 1_000 * commandTimeout ||
      faults.some((fault) => overlap(fault, { from: run.to - slackMicros, to: from }))
    const ended = run.to + slackMicros
    const closed = process === run.process ? ended : isDelayed ? ended + lease : Math.max(ended, reportedAt)
    if (closed < from) {
      const earlier = faults.filter((fault) => fault.to <= run.to).sort((a, b) => b.to - a.to).slice(0, 3)
      const after = earlier.map(({ kind, process, to }) => `${kind} of ${process ?? "Redis"} until ${to}`)
      const given = `${process.name} asked at ${from} and was given ${name}, over at ${run.to}`
      violations.push([`${given} and given to ${run.process.name} at ${reportedAt}`, ...after].join(", after "))
    }
  }
  return violations
}

// ---------------------------------------------------------------------------------------------------------- settling

const judgeEnds = (
  { commandTimeout, left, processes, ttl }: Record,
  turns: ReadonlyArray<Turn>,
  told: ReadonlyArray<{ readonly process: Heard; readonly told: string }>
): ReadonlyArray<string> => [
  ...processes.flatMap(({ closed, diedAt, name }) =>
    diedAt !== undefined || closed === "success" ? [] : [`${name} did not end well: ${closed}`]
  ),
  ...turns.flatMap(({ asked, left, process }) =>
    left !== undefined || process.diedAt !== undefined
      ? []
      : [`unsettled: ${process.name}, ${asked.what} ${asked.turn}`]
  ),
  ...told.flatMap(({ process, told }) => errors.includes(told) ? [] : [`${process.name} was told: ${told}`]),
  ...left.map((key) => `left in Redis, more than ${2 * ttl + commandTimeout} ms after the end: ${key}`)
]

/** For each kind of call, the milliseconds from the last fault until every living process has succeeded again. */
const recoveries = (
  { healedAt, processes }: Record,
  successes: ReadonlyArray<{ readonly process: Heard; readonly what: string; readonly at: number }>
) => {
  const times = new Map<string, number>()
  const missing: Array<string> = []
  for (const process of processes.filter(({ diedAt }) => diedAt === undefined)) {
    for (const what of ["lock", "permit", "keys", "flight"]) {
      const at = successes.filter((one) => one.process === process && one.what === what && one.at > healedAt)
        .reduce((first, one) => Math.min(first, one.at), Infinity)
      times.set(what, Math.max(times.get(what) ?? 0, (at - healedAt) / 1_000))
      if (at === Infinity) {
        missing.push(`no ${what} after the last fault in ${process.name} ${process.details?.() ?? ""}`)
      }
    }
  }
  return { times, missing }
}

/** The time between `from` and `to`, excluding the periods in which the process was stopped. */
const waited = (process: Heard, from: number, to: number): number =>
  process.stops.filter((stop) => overlap(stop, { from, to })).reduce(
    (wait, stop) => wait - (Math.min(to, stop.to) - Math.max(from, stop.from)),
    to - from
  )

const most = (values: ReadonlyArray<number>): number => values.reduce((a, b) => Math.max(a, b), 0)

export const judge = (record: Record): Verdict => {
  const turns = record.processes.flatMap(turnsOf)
  const calls = record.processes.flatMap(callsOf)
  const answers = record.processes.flatMap(answersOf)
  const runs = record.processes.flatMap(runsOf)
  const entered = turns.flatMap(({ asked, entered, process }) =>
    entered === undefined ? [] : [{ process, what: asked.what, from: asked.at, at: entered.at }]
  )
  const called = calls.filter(({ told }) => told === "success").map(({ askedAt, enteredAt, process }) => ({
    process,
    what: "keys",
    from: askedAt,
    at: enteredAt!
  }))
  const answered = answers.filter(({ told }) => told === "success")
  const successes = [
    ...entered,
    ...called,
    ...answered.map(({ from, process, to }) => ({ process, what: "flight", from, at: to }))
  ]
  const waits = successes.map(({ at, from, process, what }) => ({ what, micros: waited(process, from, at) }))
  const waitOf = (what: string) => most(waits.filter((wait) => wait.what === what).map(({ micros }) => micros)) / 1_000
  const failures = [
    ...turns.flatMap(({ left, process }) => left === undefined ? [] : [{ process, told: left.told }]),
    ...calls.filter(({ told }) => told !== "interrupted"),
    ...answers
  ].filter(({ told }) => told !== "success")
  const fruitless = [
    ...turns.flatMap(({ asked, entered, left, process }) =>
      left === undefined || entered !== undefined ? [] : [{ process, from: asked.at, to: left.toldAt }]
    ),
    ...answers.filter(({ told }) => told !== "success")
  ].map(({ from, process, to }) => waited(process, from, to))
  const unguarded = turns.filter(({ asked }) => asked.isUnguarded)
  const again = recoveries(record, successes)
  return {
    violations: [
      // These come first, because a process that has crashed seems to keep its locks forever.
      ...judgeEnds(record, turns, failures),
      ...judgeHolds(record, turns, calls),
      ...unguarded.flatMap(judgeUnguarded),
      ...judgeFlights(record, runs, answers),
      ...waits.filter(({ micros }) => micros > longestWaitMicros).map((wait) =>
        `a ${wait.what} took ${wait.micros} us`
      ),
      ...again.missing
    ],
    counts: {
      "acquisitions": entered.length + called.length,
      "locks": entered.filter(({ what }) => what === "lock").length,
      "permits": entered.filter(({ what }) => what === "permit").length,
      "multis": called.length + entered.filter(({ what }) => what === "multi").length,
      "unguarded holds": unguarded.filter(({ entered }) => entered !== undefined).length,
      "unguarded holds stopped": unguarded.filter(wasStopped).length,
      "losses behind a grace": record.losses.length - unprotected(record).length,
      "fanout runs": runs.length,
      "fanout answers": answered.length,
      ...Object.fromEntries(
        errors.map((tag) => [`told ${tag}`, failures.filter(({ told }) => told === tag).length])
      )
    },
    longest: {
      ...Object.fromEntries(
        ["lock", "permit", "multi", "keys", "flight"].map((what) => [`wait: ${what}`, waitOf(what)])
      ),
      "wait: an error": most(fruitless) / 1_000,
      ...Object.fromEntries([...again.times].map(([what, millis]) => [`after the last fault: ${what}`, millis]))
    }
  }
}
