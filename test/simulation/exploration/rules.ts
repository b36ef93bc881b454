/** What must be true in each state of the world. A rule returns how it is broken. */
import type { Decisions } from "./decisions.js"
import type { World } from "./model.js"
import { keyOf, locksAt, mostNamePrimary, Play, primaryOf } from "./model.js"

export type StateRule = (world: World) => string | undefined
export type MoveRule = (before: World, move: string, after: World) => string | undefined

const isAstray = (world: World): boolean => locksAt(world) !== undefined && locksAt(world) !== primaryOf(world)

export const safeEvenIfHasty: StateRule = (world) =>
  isAstray(world) && mostNamePrimary(world) ? "most sentinels name the primary, but the locks are elsewhere" : undefined

export const safe: StateRule = (world) => {
  if (world.hasArrived && isAstray(world)) return "the locks are back at a former primary"
  return world.isHasty ? undefined : safeEvenIfHasty(world)
}

export const followsAnnouncements: MoveRule = (_, move, after) =>
  move.includes("announces") && isAstray(after) ? "an announced failover is not followed" : undefined

export const staysAtPrimary: MoveRule = (before, move, after) =>
  move.startsWith("sentinel") && !after.isHasty && mostNamePrimary(after) &&
    locksAt(before) === primaryOf(before) && locksAt(after) === undefined
    ? "the locks leave the primary that most sentinels name"
    : undefined

export const keepsWorkingDuplicate: MoveRule = (before, move, after) =>
  before.policy.phase === "Replaced" && after.policy.phase !== "Replaced" && move.startsWith("the client")
    ? "a working duplicate is left for the client"
    : undefined

/** What stays wrong after the faults have stopped. In the first three, only the client can help. */
const lastingFaults = {
  "duplicates cannot connect": (play: Play) => play.duplicateCloses(),
  "duplicates find no sentinel": (play: Play) => play.duplicateFindsNoSentinel(),
  "duplicates cannot log in": (play: Play) => play.duplicateConnects(primaryOf(play.world)),
  "nothing": (play: Play) => play.duplicateConnects(primaryOf(play.world)),
  "the client stays where it is": (play: Play) => play.duplicateConnects(primaryOf(play.world))
}

export type LastingFault = keyof typeof lastingFaults

/**
 * Once the faults stop, the locks come to work at the primary. The sentinels that are connected catch up, and the others
 * stay dead. If all are dead, the last one returns.
 */
export const live = (
  decisions: Decisions,
  faults = Object.keys(lastingFaults) as ReadonlyArray<LastingFault>
): StateRule => {
  const proven = new Set<string>()
  return (world) => {
    const calm = settle(new Play(world, decisions))
    const key = keyOf(calm)
    if (proven.has(key)) return undefined
    proven.add(key)
    const fault = faults.find((fault) => !recovers(calm, decisions, fault))
    return fault && `the locks stay down, and what stays wrong is: ${fault}`
  }
}

const settle = (play: Play): World => {
  const { sentinels } = play.world
  const areAllDead = sentinels.length > 0 && !sentinels.some(({ isConnected }) => isConnected)
  if (areAllDead) play.sentinelAnswers(sentinels.length - 1, primaryOf(play.world))
  for (const index of sentinels.keys()) play.sentinelAnnounces(index)
  for (const index of sentinels.keys()) play.sentinelStaysAway(index)
  // Without sentinels, nothing else shows a failover.
  if (sentinels.length === 0) play.demote()
  return play.world
}

/** Gives each party its turn, until the locks work or a state repeats. */
const recovers = (calm: World, decisions: Decisions, fault: LastingFault): boolean => {
  const play = new Play(calm, decisions)
  const { world, world: { heard, sentinels } } = play
  const primary = primaryOf(world)
  if (world.client !== primary && fault !== "the client stays where it is") play.clientCloses()
  play.clientConnects(primary)
  const known = decisions.lookupOrder(heard, Object.keys(sentinels))
  const canLookUp = sentinels.length === 0 || known.some((index) => sentinels[Number(index)]!.isConnected)
  for (const seen = new Set<string>(); !seen.has(keyOf(world));) {
    if (locksAt(world) === primary) return true
    seen.add(keyOf(world))
    play.pauseEnds()
    lastingFaults[canLookUp ? fault : "duplicates find no sentinel"](play)
    play.verify(fault !== "duplicates cannot log in")
    play.write()
    play.clientAnswers()
  }
  return false
}
