/** The rules of a socket's phases, checked on every transition that can be reached. */
import { assert, describe, it } from "@effect/vitest"
import type { Phase, SocketEvent } from "../../../../src/internal/redis/connection/socketMachine.js"
import { step } from "../../../../src/internal/redis/connection/socketMachine.js"

const events: ReadonlyArray<SocketEvent> = [
  "Connected",
  "Ready",
  "Verified",
  "Distrusted",
  "Needed",
  "Abandoned",
  "Closed"
]

const reachableFrom = (start: Phase): ReadonlyArray<Phase> => {
  const found = new Set([start])
  for (const phase of found) for (const event of events) found.add(step(phase, event) ?? phase)
  return [...found]
}

const phases = reachableFrom("Connecting")

const waysInto = (next: Phase): Array<string> =>
  phases.flatMap((phase) => events.filter((event) => step(phase, event) === next).map((event) => `${phase}: ${event}`))

describe("a socket", () => {
  it("R53: A socket opens only after a verification", () => {
    assert.sameMembers(waysInto("Open"), ["Verifying: Verified", "Reverifying: Verified"])
  })

  it("A repeated event starts neither a second handshake nor a second verification", () => {
    assert.sameMembers(waysInto("Handshaking"), ["Connecting: Connected"])
    assert.sameMembers(waysInto("Verifying"), ["Handshaking: Ready"])
    assert.sameMembers(waysInto("Reverifying"), ["Suspended: Needed"])
  })

  it("R52: A distrusted socket is suspended, unless the driver is still preparing it", () => {
    const suspended = phases.filter((phase) => step(phase, "Distrusted") === "Suspended")
    assert.sameMembers(suspended, ["Verifying", "Open", "Suspended", "Reverifying"])
  })

  it("R54: A socket can be destroyed whenever it is connected, and only once", () => {
    const spared = phases.filter((phase) => step(phase, "Abandoned") !== "Destroyed")
    assert.sameMembers(spared, ["Connecting", "Destroyed", "Closed"])
  })

  it("A socket can close in any phase, and no late event revives it", () => {
    assert.sameMembers(phases.filter((phase) => step(phase, "Closed") !== "Closed"), ["Closed"])
    assert.deepStrictEqual(reachableFrom("Destroyed"), ["Destroyed", "Closed"])
    assert.deepStrictEqual(reachableFrom("Closed"), ["Closed"])
  })
})
