/**
 * Plays scenarios. The contenders take turns: A B C, B C A, C A B. So a machine that is slow for a while affects all of
 * them.
 */
import type { ContenderId } from "../contenders/index.js"
import type { Sample, Scenario } from "../scenario.js"
import type { Group } from "./group.js"
import { makeGroup } from "./group.js"

/** The rounds of one contender. A failed round has no sample. */
export interface Played {
  readonly id: ContenderId
  readonly name: string
  readonly samples: ReadonlyArray<Sample | undefined>
  /** The errors of all rounds. */
  readonly wrong: ReadonlyArray<string>
}

export interface Result {
  readonly scenario: Scenario
  readonly played: ReadonlyArray<Played>
}

const groups = new Map<ContenderId, Group>()

/** Returns the processes of a contender, which play all scenarios. */
const groupOf = async (id: ContenderId): Promise<Group> => {
  const group = groups.get(id) ?? await makeGroup(id)
  groups.set(id, group)
  return group
}

export const stopGroups = async (): Promise<void> => {
  await Promise.all([...groups.values()].map((group) => group.stop()))
}

/** Describes an error in one line. */
const reasonOf = (error: unknown): string => {
  const message = error instanceof Error ? error.message : String(error)
  const late = /did not send the message in (\d+) ms/.exec(message)
  const [line = "failed"] = message.split("\n").filter((line) => /error/i.test(line) || !line.startsWith("Worker"))
  return late === null ? line.trim().slice(0, 100) : `did not end in ${Number(late[1]) / 1000} s`
}

/** The contenders that each warm-up has run for. */
const warmed = new Map<Scenario["warmUp"], Set<Group>>()

const warmUp = async ({ warmUp }: Scenario, group: Group): Promise<void> => {
  const groups = warmed.get(warmUp) ?? new Set()
  if (groups.has(group)) return
  warmed.set(warmUp, groups.add(group))
  await warmUp?.(group)
}

export const play = async (scenario: Scenario): Promise<Result> => {
  const entries = await Promise.all(scenario.contenders.map(async (id) => ({
    group: await groupOf(id),
    samples: [] as Array<Sample | undefined>,
    wrong: [] as Array<string>,
    hasFailed: false
  })))
  /** A contender that has failed plays no more, because it would delay all others. */
  const attempt = async <A>(entry: typeof entries[number], run: (group: Group) => Promise<A>) => {
    try {
      return entry.hasFailed ? undefined : await run(entry.group)
    } catch (error) {
      entry.hasFailed = true
      entry.wrong.push(reasonOf(error))
      return undefined
    }
  }
  for (const entry of entries) await attempt(entry, (group) => warmUp(scenario, group))
  for (let round = 0; round < scenario.rounds; round++) {
    for (let turn = 0; turn < entries.length; turn++) {
      const entry = entries[(round + turn) % entries.length]!
      const sample = await attempt(entry, scenario.play)
      entry.wrong.push(...sample?.wrong ?? [])
      entry.samples.push(sample)
    }
  }
  const played = entries.map(({ group: { id, name }, samples, wrong }) => ({
    id,
    name,
    samples,
    wrong
  }))
  return { scenario, played }
}
