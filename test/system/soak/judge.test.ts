/** Tests the soak's judge with a valid round, and with variants that each contain one violation. */
import { assert, describe, it } from "@effect/vitest"
import { judge } from "./judge.js"
import type { Heard, Record } from "./record.js"

const ms = (millis: number): number => 1_000 * millis

interface Leasing {
  readonly what?: string
  readonly key?: string
  readonly told?: string
}

let turns = 0

/** A lease that is entered and left at these milliseconds. */
const leased = (
  enteredAt: number,
  leftAt: number,
  fence: number,
  { key = "k", told = "success", what = "lock" }: Leasing = {}
) => {
  const turn = ++turns
  const [entered, left] = [ms(enteredAt), ms(leftAt)]
  return [
    { type: "asked", what, turn, at: entered - 1 },
    { type: "entered", turn, at: entered, fences: [[key, fence]], until: entered + ms(1_000) },
    { type: "left", turn, at: left, told, toldAt: left, writes: [entered + 1] }
  ]
}

const called = (enteredAt: number, leftAt: number) => ({
  type: "settled",
  keys: ["k"],
  askedAt: ms(enteredAt) - 1,
  enteredAt: ms(enteredAt),
  leftAt: ms(leftAt),
  at: ms(leftAt),
  told: "success"
})

const ran = (name: string, from: number, to: number) => [
  { type: "began", at: ms(from), name },
  { type: "ended", at: ms(to), name }
]

const answered = (name: string, askedAt: number, at: number) => ({
  type: "answered",
  askedAt: ms(askedAt),
  at: ms(at),
  told: "success",
  name
})

/** A process that succeeds at every kind of call after the last fault, which ends at 10,000 ms. */
const recovered = (name: string, at: number) => [
  ...leased(at, at + 1, at),
  ...leased(at, at + 1, at, { what: "permit" }),
  called(at + 2, at + 3),
  ...ran(`${name}/last`, at, at + 5),
  answered(`${name}/last`, at, at + 6)
]

const heard = (name: string, messages: ReadonlyArray<object>, more: Partial<Heard> = {}): Heard => ({
  name,
  messages,
  stops: [],
  diedAt: undefined,
  closed: "success",
  ...more
})

const living = (name: string, at: number, ...messages: ReadonlyArray<object>) =>
  heard(name, [...messages, ...recovered(name, at)])

const recordOf = (processes: ReadonlyArray<Heard>, more: Partial<Record> = {}): Record => ({
  processes,
  faults: [],
  losses: [],
  healedAt: ms(10_000),
  permits: 2,
  ttl: 1_000,
  commandTimeout: 400,
  left: [],
  ...more
})

const judged = (a: ReadonlyArray<object>, b: ReadonlyArray<object>, more?: Partial<Record>) =>
  judge(recordOf([living("a", 11_000, ...a), living("b", 12_000, ...b)], more)).violations

const only = (violations: ReadonlyArray<string>, words: RegExp) => {
  assert.isNotEmpty(violations)
  for (const violation of violations) assert.match(violation, words)
}

/** A data loss from 100 to 200 ms. The server's clock matches that of the processes, and fences are in milliseconds. */
const loss = { losses: [{ from: ms(100), to: ms(200), fence: 200 }] }

describe("a round of the soak", () => {
  it("is good when a process enters between the stamp of its death and the signal", () => {
    const killed = heard("b", leased(101, 102, 1).slice(0, 2), { diedAt: ms(100), closed: undefined })
    assert.deepStrictEqual(judge(recordOf([living("a", 11_000), killed])).violations, [])
  })

  it("is good when leases follow each other, with growing fences", () => {
    assert.deepStrictEqual(judged(leased(0, 10, 1), leased(10, 20, 2)), [])
  })

  it("is bad when two have a lock, or one has it while another holds it with other keys", () => {
    only(judged(leased(0, 10, 1), leased(9, 20, 2)), /overlap: lock k/)
    only(judged(leased(0, 10, 1), [called(9, 20)]), /overlap: lock k/)
    only(judged(leased(0, 10, 1), leased(9, 20, 2, { what: "multi" })), /overlap: lock k/)
  })

  it("is reported with the faults of the two ttls before an overlap", () => {
    const faults = [[0, 2_999], [3_000, 3_010], [5_010, 5_020]].map(([from, to]) => ({
      kind: `fault at ${from}`,
      from: ms(from!),
      to: ms(to!)
    }))
    const violations = judged(leased(5_000, 5_010, 1), leased(5_009, 5_020, 2), { faults })
    only(violations, /^overlap: .*\), after fault at 3000 of Redis \[3000000, 3010000\)$/)
    assert.notInclude(violations.join(), "fault at 0")
  })

  it("is bad when more permits are out than there are, and not before", () => {
    const permit = { what: "permit" }
    const two = [...leased(0, 10, 1, permit), ...leased(1, 10, 2, permit)]
    assert.deepStrictEqual(judged(two, []), [])
    only(judged(two, leased(9, 20, 3, permit)), /overlap: permit k: 3 held, limit 2/)
  })

  it("is bad when a fence does not grow", () => {
    only(judged(leased(0, 10, 2), leased(10, 20, 2)), /fence: lock k/)
  })

  it("is bad when a lease that ended is used", () => {
    const [asked, entered, left] = leased(0, 10, 1)
    only(judged([asked!, entered!, { ...left, writes: [ms(11)] }], []), /outside: lock k/)
  })

  it("with a loss of data is bad for what came after it only", () => {
    // Granted before the loss and still held after it; then granted before the loss and notified after it.
    assert.deepStrictEqual(judged(leased(90, 300, 90), leased(210, 400, 210), loss), [])
    assert.deepStrictEqual(judged(leased(205, 300, 90), leased(210, 400, 210), loss), [])
    only(judged(leased(210, 300, 205), leased(220, 400, 210), loss), /overlap: lock k/)
    only(judged(leased(80, 99, 80), leased(90, 99, 90), loss), /overlap: lock k/)
    // Fences must grow despite the loss, and no grant can arrive this late.
    only(judged(leased(10, 90, 90), leased(1_300, 1_400, 50), loss), /(fence|stale): lock k/)
    only(judged(leased(10, 90, 300), leased(210, 220, 250), loss), /(fence|stale): lock k/)
  })

  it("G117: with a restart is bad for any overlap, unless a process is new", () => {
    const losses = [{ ...loss.losses[0]!, hasGrace: true }]
    const used = (at: number) => [...leased(at, at + 1, at), ...leased(at, at + 1, at, { what: "permit" })]
    const [first, second] = [[...used(10), ...leased(90, 300, 90)], leased(210, 400, 210)]
    only(judged(first, [...used(20), ...second], { losses }), /overlap: lock k/)
    assert.deepStrictEqual(judged(first, second, { losses }), [])
    // A process that starts after the grace is no excuse.
    const all = [living("a", 11_000, ...first), living("b", 12_000, ...used(20), ...second), living("c", 13_000)]
    only(judge(recordOf(all, { losses })).violations, /overlap: lock k/)
  })

  it("counts what the dead held until then, and not longer than they knew that it would last", () => {
    const cut = leased(0, 10, 1).slice(0, 2)
    const withDead = (diedAt: number, nextAt: number) =>
      judge(recordOf([heard("a", cut, { diedAt: ms(diedAt) }), living("b", 12_000, ...leased(nextAt, nextAt + 1, 2))]))
        .violations
    assert.deepStrictEqual(withDead(500, 500), [])
    only(withDead(500, 499), /overlap: lock k/)
    assert.deepStrictEqual(withDead(2_000, 1_001), [])
    only(withDead(2_000, 999), /overlap: lock k/)
  })

  it("G115: is bad when unguarded work goes on after its loss, or stops without a failure of its scope", () => {
    const cutShort = (told: string, stepsAfterLoss = 0) => {
      const [asked, entered, left] = leased(0, 10, 1, { told })
      return [{ ...asked, isUnguarded: true }, entered!, { ...left, stepsAfterLoss }]
    }
    const finished = [...cutShort("success"), { type: "leaving", turn: turns, at: ms(10) }]
    assert.deepStrictEqual(judged(finished, []), [])
    assert.deepStrictEqual(judged(cutShort("LockLostError"), []), [])
    only(judged(cutShort("LockLostError", 1), [], loss), /went on after its loss: a, lock/)
    only(judged(cutShort("success"), []), /stopped, but told success: a, lock/)
    only(judged(cutShort("BackendError"), []), /stopped, but told BackendError: a, lock/)
  })

  it("is bad when runs of a job meet", () => {
    assert.deepStrictEqual(judged(ran("a/1", 0, 300), ran("b/1", 100, 400)), [])
    only(judged(ran("a/1", 0, 500), ran("b/1", 100, 600)), /runs meet: a\/1/)
    only(judged([...ran("a/1", 0, 900), ...ran("a/2", 10, 20)], ran("b/1", 400, 600)), /runs meet: a\/1/)
  })

  it("is bad when an answer is from before the call, or from nowhere", () => {
    const run = ran("a/1", 0, 100)
    assert.deepStrictEqual(judged(run, [answered("a/1", 300, 310)]), [])
    only(judged(run, [answered("a/1", 400, 410)]), /b asked at 400000 and was given a\/1, over at 100000/)
    only(judged(run, [answered("b/7", 0, 10)]), /which no job has made/)
  })

  it("lets an answer come from before while its finish may be under way, for a lease, in other processes", () => {
    const run = ran("a/1", 0, 100)
    const faults = [{ kind: "silent", process: "a", from: ms(90), to: ms(900) }]
    assert.deepStrictEqual(judged(run, [answered("a/1", 1_300, 1_310)], { faults }), [])
    only(judged(run, [answered("a/1", 1_400, 1_410)], { faults }), /b asked at/)
    only(judged([...run, answered("a/1", 400, 410)], [], { faults }), /a asked at/)
  })

  it("lets other processes join a run until its own callers have the outcome, because Redis may not know the end yet", () => {
    const told = (at: number) => [...ran("a/1", 0, 100), answered("a/1", 0, at)]
    assert.deepStrictEqual(judged(told(490), [answered("a/1", 490, 500)]), [])
    only(judged(told(490), [answered("a/1", 491, 500)]), /b asked at 491000 .* and given to a at 490000/)
    only(judged([...told(490), answered("a/1", 400, 490)], []), /a asked at/)
  })

  it("lets other processes join a run for a lease when Redis has left its finish unanswered", () => {
    const run = [...ran("a/1", 0, 100), answered("a/1", 0, 500)]
    // The callers in the other process got an error after `commandTimeout` and called again.
    assert.deepStrictEqual(judged(run, [answered("a/1", 555, 700)]), [])
    only(judged(run, [answered("a/1", 1_351, 1_400)]), /b asked at/)
    only(judged([...run, answered("a/1", 400, 500)], []), /a asked at/)
  })

  it("is bad when a call does not settle, or fails with anything else than it may", () => {
    only(judged(leased(0, 10, 1).slice(0, 1), []), /unsettled: a, lock/)
    only(judged(leased(0, 10, 1, { told: "TypeError: x" }), []), /a was told: TypeError: x/)
    assert.deepStrictEqual(judged(leased(0, 10, 1, { told: "LockLostError" }), []), [])
  })

  it("is bad when a wait is too long, without the time for which the process was stopped", () => {
    const [asked, ...rest] = leased(61_000, 61_001, 90_000)
    const wait = [{ ...asked, at: 0 }, ...rest]
    only(judged(wait, []), /a lock took 61000000 us/)
    const stopped = heard("a", [...recovered("a", 62_000), ...wait], { stops: [{ from: ms(100), to: ms(5_000) }] })
    assert.deepStrictEqual(
      judge(recordOf([stopped])).violations.filter((violation) => /took/.test(violation)),
      []
    )
  })

  it("is bad when a process ends by itself, something is left, or not all works again", () => {
    only(
      judge(recordOf([living("a", 11_000), heard("b", recovered("b", 12_000), { closed: "exit 1" })])).violations,
      /b did not end well: exit 1/
    )
    only(judged([], [], { left: ["dlock:lock:{k}:state"] }), /left in Redis.*dlock:lock:\{k\}:state/)
    only(judged([], [], { healedAt: ms(11_500) }), /no (lock|permit|keys|flight) after the last fault/)
  })
})
