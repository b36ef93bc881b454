/** Checks the grace in every state of the model, breadth first, so a failure prints its shortest trace. */
import { assert } from "@effect/vitest"
import type { Policy } from "../../../../src/internal/redis/grace/graceMachine.js"
import type { Fate, Move, World } from "./model.js"
import { begin, graceMillis, incidents, keyOf, Play, tickMillis } from "./model.js"
import { now } from "./scripts.js"

/** Why a server may grant too early, and words of its row in docs/guarantees.md. */
export const excuses = {
  FirstUse: "A new process is first on a server without",
  Uptime: "A new process is first on a standby",
  UsedBefore: "a server that was used before",
  Blind: "has no grace period"
}

type Excuse = keyof typeof excuses

/** Those that the exploration must reach. */
export const excusesOf = ({ trusts }: Policy): Array<string> => trusts ? Object.keys(excuses).sort() : ["UsedBefore"]

const excuseOf = ({ policy, world: { server, turns, processes } }: Play, at: number): Excuse | undefined => {
  const { saw, state } = processes[at]!
  if (state.blind) return server.forbidsNote ? "Blind" : undefined
  const lastTurn = turns.lastIndexOf(server.life, -2)
  if (saw.some((turn) => turn > lastTurn && turns[turn] !== server.life)) return undefined
  if (lastTurn >= 0 || server.wasInUse) return "UsedBefore"
  if (!policy.trusts) return undefined
  return server.lackedNote ? "FirstUse" : server.wasStandby ? "Uptime" : undefined
}

/** Without further incidents, each process is served one grace after its first contact. */
const recovers = (world: World, policy: Policy): boolean => {
  const play = new Play(world, policy)
  const lockAll = () => [0, 1].map((at) => play.lock(at) || play.lock(at))
  for (const at of [0, 1]) {
    play.catchUp(at)
    play.poll(at, "is prompt")
  }
  const first = lockAll()
  if (policy.trusts && world.turns.length === 1) return first.every(Boolean)
  for (let millis = 0; millis < graceMillis; millis += tickMillis) play.tick()
  return lockAll().every(Boolean) || !policy.trusts && world.server.forbidsNote === true
}

export const policies = {
  "the default": { millis: graceMillis, trusts: true, losesWithData: false },
  "a duration": { millis: graceMillis, trusts: false, losesWithData: false },
  "a quorum": { millis: graceMillis, trusts: false, losesWithData: true }
}

/** Late and lost polls count as incidents. Returns the excuses that were needed. */
export const explore = (policy: Policy, incidentsMax: number) => {
  const reached = new Set<Excuse>()
  let violation: string | undefined
  const lock = (at: number, fate: Fate) => (play: Play) => {
    // The worst case is that the former server has granted until its last moment.
    if (!play.lock(at, fate) || play.world.replacedAt <= now - graceMillis) return
    const excuse = excuseOf(play, at)
    if (excuse === undefined) violation = "the server grants within a grace of another one, without an excuse"
    else reached.add(excuse)
  }
  const polls = (fate: Fate) =>
    [0, 1].flatMap((at): ReadonlyArray<Move> => [
      [`${at} asks for a lock, and any poll ${fate}`, lock(at, fate)],
      [`${at} sends a poll that ${fate}`, (play) => play.poll(at, fate)]
    ])
  const ordinary: ReadonlyArray<Move> = [
    ["a tick passes", (play) => play.tick()],
    ...polls("is prompt"),
    ...[0, 1].flatMap((at): ReadonlyArray<Move> => [
      [`the late poll of ${at} ends`, (play) => play.catchUp(at)],
      [`${at} starts anew`, (play) => play.restart(at)]
    ])
  ]
  const all = [
    ...ordinary,
    ...incidents,
    ...(["arrives late", "is answered late", "loses its reply"] as const).flatMap(polls)
  ]
  const queue = [{ world: begin(policy), trace: "" }]
  const known = new Set<string>()
  for (const { trace, world } of queue) {
    if (!recovers(world, policy)) assert.fail(`${trace}\na process waits for too long, or without a cause`)
    for (const [name, run] of world.incidents < incidentsMax ? all : ordinary) {
      const play = new Play(world, policy)
      run(play)
      if (violation !== undefined) assert.fail(`${trace}\n${name}\n${violation}`)
      const key = keyOf(play.world, policy, play.world.incidents < incidentsMax)
      if (!known.has(key)) queue.push({ world: play.world, trace: `${trace}\n${name}` })
      known.add(key)
    }
  }
  return { states: known.size, reached: [...reached].sort() }
}
