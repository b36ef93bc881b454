/**
 * Explores which sentinels count. One is configured and two were discovered. Ours name A or B, in any order, and a
 * stranger that gets a discovered address names X or Y.
 */
import { assert, it } from "@effect/vitest"
import * as Machine from "../../../src/internal/redis/sentinel/sentinelMachine.js"

const addresses = ["configured", "second", "third"]

interface World {
  readonly heard: Machine.State
  /** The addresses that strangers have. Our sentinels no longer list them. */
  readonly strangers: ReadonlyArray<string>
  /** What each connected sentinel has named last. */
  readonly named: Readonly<Record<string, string | undefined>>
  readonly trace: ReadonlyArray<string>
}

const report = (_tag: "Answered" | "Changed", sentinel: string, server: string): Machine.Event => ({
  _tag,
  sentinel,
  answer: { voter: sentinel, server }
})

const heardAll = addresses.map((sentinel) => report("Answered", sentinel, "A"))
  .reduce(Machine.step, { ...Machine.initial, configured: ["configured"] })

const successors = (world: World, step: typeof Machine.step): ReadonlyArray<World> =>
  addresses.flatMap((sentinel) => {
    const { heard, named, strangers, trace } = world
    const after = (event: Machine.Event, server?: string): World => ({
      strangers,
      heard: step(heard, event),
      named: { ...named, [sentinel]: server },
      trace: [...trace, `${sentinel}: ${event._tag} ${server ?? ""}`]
    })
    const isStranger = strangers.includes(sentinel)
    const views = (isStranger ? ["X", "Y"] : ["A", "B"]).filter((server) => server !== named[sentinel])
    const listings = addresses.filter((by) => by !== sentinel && named[by] && strangers.includes(by) === isStranger)
      .map((by) => after({ _tag: "Listed", sentinel, by }, named[sentinel]))
    if (named[sentinel] !== undefined) {
      const changes = views.map((server) => after(report("Changed", sentinel, server), server))
      return [...listings, ...changes, after({ _tag: "Closed", sentinel })]
    }
    const taken = { ...world, strangers: [...strangers, sentinel].sort(), trace: [...trace, `${sentinel}: taken`] }
    return [
      ...listings,
      ...views.map((server) => after(report("Answered", sentinel, server), server)),
      after({ _tag: "Gone", sentinel }),
      ...isStranger || sentinel === "configured" ? [] : [taken]
    ]
  })

const keyOf = ({ heard: { ahead, answers, standings }, named, strangers }: World): string =>
  JSON.stringify([ahead, strangers, addresses.map((one) => [named[one], answers[one], standings[one]])])

/** All worlds, breadth first, except where a stranger is connected while none of ours counts. That is a limit of R64. */
const explore = (step: typeof Machine.step): ReadonlyArray<World> => {
  const first: World = {
    heard: heardAll,
    strangers: [],
    named: { configured: "A", second: "A", third: "A" },
    trace: []
  }
  const worlds = new Map([[keyOf(first), first]])
  for (const world of worlds.values()) {
    for (const next of successors(world, step)) {
      const { heard, named, strangers } = next
      const hasWitness = addresses.some((one) => !strangers.includes(one) && Machine.isLive(heard, one))
      const isAtLimit = !hasWitness && strangers.some((one) => named[one])
      if (!isAtLimit && !worlds.has(keyOf(next))) worlds.set(keyOf(next), next)
    }
  }
  return [...worlds.values()]
}

const trustsStranger = ({ heard, named, strangers }: World): boolean =>
  Object.values(heard.answers).some(({ server }) => "XY".includes(server)) ||
  Machine.lookupOrder(heard, addresses).some((one) => strangers.includes(one) && named[one])

const worlds = explore(Machine.step)

it("R64: While one of our sentinels lives, a stranger has no vote, and gets no lookup once it has answered", () => {
  assert.isAbove(worlds.length, 1_000)
  assert.isUndefined(worlds.find(trustsStranger)?.trace.join(", "))
})

it("R64: One of our sentinels is ignored only while nothing speaks for it, and counts once it is listed", () => {
  for (const { heard, named, strangers, trace } of worlds) {
    for (const sentinel of addresses.filter((one) => named[one] && !strangers.includes(one))) {
      if (heard.answers[sentinel]?.server === named[sentinel]) continue
      const by = addresses.find((one) => Machine.isLive(heard, one))
      const known = [heard.standings[sentinel], ...Object.values(heard.answers)].map((one) => one?.server)
      assert(sentinel !== "configured" && by !== undefined && !known.includes(named[sentinel]), trace.join(", "))
      const listed = Machine.step(heard, { _tag: "Listed", sentinel, by })
      assert.strictEqual(listed.answers[sentinel]?.server, named[sentinel], trace.join(", "))
    }
  }
})

it("The exploration rejects trusting an address for good", () => {
  const trusting = explore((state, event) => Machine.step({ ...state, configured: addresses }, event))
  assert.strictEqual(trusting.find(trustsStranger)?.trace.at(-1), "second: Answered X")
})

it("R64: Lookups begin with the live sentinels in turn, and a discovered one without a vote makes way first", () => {
  const heard = Machine.step(heardAll, { _tag: "Closed", sentinel: "configured" })
  assert.deepStrictEqual(Machine.lookupOrder(heard, addresses, 0), ["second", "third", "configured"])
  assert.deepStrictEqual(Machine.lookupOrder(heard, addresses, 1), ["third", "second", "configured"])
  const events: Array<Machine.Event> = [{ _tag: "Closed", sentinel: "second" }, { _tag: "Gone", sentinel: "third" }]
  assert.strictEqual(Machine.mostDispensable(events.reduce(Machine.step, heard), addresses), "third")
  assert.isUndefined(Machine.mostDispensable(heardAll, addresses))
})

it("R64: A sentinel that lists no peers cannot keep ours out, but only a list from after their return shows that", () => {
  const blank: Machine.Event = { _tag: "Blank", sentinel: "configured" }
  const away = ["second", "third"].map((sentinel): Machine.Event => ({ _tag: "Closed", sentinel }))
  const back = ["second", "third"].map((sentinel) => report("Answered", sentinel, "B"))
  const primaryAfter = (...events: Array<Machine.Event>) => Machine.candidates(events.reduce(Machine.step, heardAll))
  assert.deepStrictEqual(primaryAfter(...away, ...back, blank), ["B"])
  assert.deepStrictEqual(primaryAfter(...away, blank, ...back), ["A"])
  // The third still lives and knows its peers.
  assert.deepStrictEqual(primaryAfter(away[0]!, report("Changed", "second", "X"), blank), ["A"])
})
