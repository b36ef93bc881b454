/** R77 (longer leases): which lost leases count, and how many are remembered. */
import { assert, it } from "@effect/vitest"
import type { Flight } from "../../../src/internal/flight/flight.js"
import type { FlightInput, FlightState } from "../../../src/internal/flight/flightMachine.js"
import * as Machine from "../../../src/internal/flight/flightMachine.js"
import { LongerLeases } from "../../../src/internal/flight/longerLeases.js"
import { flightEntryExpired } from "../../../src/internal/port/errors.js"
import { leads } from "./fakeFlights.js"

const terms = { ttlMillis: 9_000, keepMillis: 0, commandTimeoutMillis: 5_000 }

const moment = (now: number) => ({
  ...{ now, subscribed: true, token: "token", waitsForConnection: true, calls: 1, resumesPush: false }
})

type Event = readonly [at: number, input: FlightInput]

const answered = { _tag: "Answered", token: "token", sentAt: 0, calls: 1 } as const
const granted = (at: number): Event => [at, { ...answered, answer: leads(0, terms.ttlMillis) }]
const failed = (
  at: number
): Event => [at, { ...answered, answer: { _tag: "Failed", error: flightEntryExpired(9_000) } }]
const due = (at: number): Event => [at, { _tag: "Due" }]
const recheck = (at: number): Event => [at, { _tag: "RecheckNeeded" }]

/** The lease ends at 8,908, and its renewal is due at 3,000. */
const rows: ReadonlyArray<readonly [name: string, events: ReadonlyArray<Event>, now: number, wasBlocked: boolean]> = [
  ["was never renewed", [granted(1)], 8_910, true],
  ["was renewed too late for an answer", [granted(1), due(8_900)], 8_910, true],
  ["ended in a block that began during its renewal", [granted(1), due(3_000)], 14_000, true],
  ["has not ended", [granted(1)], 8_900, false],
  ["got no answer to a punctual renewal", [granted(1), due(3_000)], 8_910, false],
  ["was renewed again late in an outage", [granted(1), due(3_000), recheck(8_000), due(8_000)], 8_910, false],
  ["was granted late by a slow store", [granted(8_000), due(8_000)], 8_910, false],
  ["had a renewal that failed", [granted(1), due(3_000), failed(3_001)], 14_000, false]
]

it.for(rows)("R77: Whether the process is to blame for a lease that %s", ([_, events, now, wasBlocked]) => {
  let state: FlightState = Machine.open(false, moment(0))[0]
  for (const [at, input] of events) state = Machine.step(terms, state, input, moment(at))[0]
  assert(state._tag === "Leading")
  assert.strictEqual(Machine.wasBlocked(state.lease, now), wasBlocked)
})

it("R77: The last 1,000 ids get a longer lease, each for one join", () => {
  const leases = new LongerLeases()
  // SAFETY: the code under test reads only these fields.
  const flightOf = (id: number) => ({ id: String(id), terms, retentionMillis: 14_000 }) as Flight
  for (let id = 0; id <= 1_000; id++) leases.onOutlasted(flightOf(id))
  const flights = [0, 1, 1].map(flightOf)
  for (const flight of flights) leases.beforeJoin(flight)
  assert.deepStrictEqual(
    flights.map(({ retentionMillis, terms }) => [terms.ttlMillis, retentionMillis]),
    [[9_000, 14_000], [18_000, 23_000], [9_000, 14_000]]
  )
})
