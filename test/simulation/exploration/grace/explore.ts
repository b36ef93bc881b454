/** Checks the grace in every state of the model, breadth first, so a failure prints its shortest trace. */
import { assert } from "@effect/vitest"
import type { Fate, Move, Policies, World } from "./model.js"
import { afterDemotion, begin, graceMillis, incidents, keyOf, Play, tickMillis } from "./model.js"
import { now } from "./scripts.js"

/** Why a server may grant too early, and words of its row in docs/guarantees.md. */
export const excuses = {
  FirstUse: "A new process connects before any running one to a server without",
  Uptime: "A new process connects before any running one to a standby",
  UsedBefore: "a server that was used before",
  LongerTtl: "Programs with different `ttl`s",
  Blind: "has no grace period"
}

type Excuse = keyof typeof excuses

const excuseOf = (play: Play, at: number): Excuse | undefined => {
  const { policies, world: { lackedLongest, replacedAt, server, turns } } = play
  const [{ gap, knowsLongest, saw, state }, { millis, trusts }] = [play.process(at), policies[at]!]
  if (state.blind) return server.forbidsNote ? "Blind" : undefined
  const hasWaitedOwn = millis < graceMillis && now - replacedAt >= millis
  if (hasWaitedOwn && lackedLongest && !knowsLongest) return "LongerTtl"
  const lastTurn = turns.lastIndexOf(server.life, -2)
  if (saw.some((turn) => turn > lastTurn && turns[turn] !== server.life)) return undefined
  if (lastTurn >= 0 || server.wasInUse) return "UsedBefore"
  return trusts ? gap : undefined
}

/** Without further incidents, each process is served one grace after its first contact with the primary. */
const recovers = (world: World, policies: Policies): boolean => {
  const [play, [policy]] = [new Play(world, policies), policies]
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

const byDefault = { millis: graceMillis, trusts: true, losesWithData: false }
const [duration, quorum] = [{ ...byDefault, trusts: false }, { ...byDefault, trusts: false, losesWithData: true }]

/** The policies of the two processes, and the excuses that they need. A duration must be the same in all processes. */
export const setups: Record<string, readonly [Policies, ReadonlyArray<Excuse>]> = {
  "the default": [[byDefault, byDefault], ["Blind", "FirstUse", "Uptime", "UsedBefore"]],
  "the default and different `ttl`s": [
    [{ ...byDefault, millis: tickMillis }, byDefault],
    ["Blind", "FirstUse", "LongerTtl", "Uptime", "UsedBefore"]
  ],
  "a duration": [[duration, duration], ["UsedBefore"]],
  "a quorum": [[quorum, quorum], ["UsedBefore"]]
}

/** Late and lost polls count as incidents. Returns the excuses that were needed. */
export const explore = (policies: Policies, incidentsMax: number) => {
  const reached = new Set<Excuse>()
  let violation: string | undefined
  const lock = (at: number, fate: Fate) => (play: Play) => {
    if (!play.lock(at, fate) || play.world.heldMillis === 0) return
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
  const badPolls = (["arrives late", "is answered late", "loses its reply"] as const).flatMap(polls)
  const movesIn = (world: World): ReadonlyArray<Move> => [
    ...ordinary,
    ...world.demoted ? afterDemotion : world.incidents < incidentsMax ? incidents : [],
    ...world.incidents < incidentsMax ? badPolls : []
  ]
  const queue = [{ world: begin(policies), trace: "" }]
  const known = new Set<string>()
  for (const { trace, world } of queue) {
    if (!world.demoted && !recovers(world, policies)) {
      assert.fail(`${trace}\na process waits for too long, or without a cause`)
    }
    for (const [name, run] of movesIn(world)) {
      const play = new Play(world, policies)
      run(play)
      if (violation !== undefined) assert.fail(`${trace}\n${name}\n${violation}`)
      if (play.world === world) continue
      const key = keyOf(play.world, policies, play.world.incidents < incidentsMax)
      if (!known.has(key)) queue.push({ world: play.world, trace: `${trace}\n${name}` })
      known.add(key)
    }
  }
  return { states: known.size, reached: [...reached].sort() }
}
