/** Which connection a process uses, in every state of a small world. A failure prints its shortest trace. */
import { assert, describe, it } from "@effect/vitest"
import { eagerReturn, naive, shipped, veto } from "./decisions.js"
import { explore } from "./explore.js"
import { followsAnnouncements, keepsWorkingDuplicate, live, safe, safeEvenIfHasty, staysAtPrimary } from "./rules.js"

it.each([[0, 1_000], [1, 8_000], [2, 30_000], [3, 80_000]])(
  "R53, R64: With %i sentinels, the locks are safe in every state, and recover from each",
  (sentinels, statesMin) => {
    const { states, trace } = explore(sentinels, shipped, {
      states: [safe, live(shipped)],
      moves: [staysAtPrimary, followsAnnouncements, keepsWorkingDuplicate]
    })
    assert.isEmpty(trace, `\n${trace.join("\n")}\n`)
    assert.isAbove(states, statesMin)
  }
)

const astray = "most sentinels name the primary, but the locks are elsewhere"

it("R64: A failover that is undone before most sentinels know of it is a limit", () => {
  const { trace } = explore(3, shipped, { states: [safeEvenIfHasty] })
  assert.includeMembers([...trace], ["sentinel 0 announces B", astray])
})

describe("the exploration rejects", () => {
  it("following the first answer of one sentinel", () => {
    assert.deepStrictEqual(explore(3, naive, { moves: [staysAtPrimary] }).trace, [
      "the replica is promoted",
      "sentinel 0 first answers B",
      "sentinel 1 first answers B",
      "the client connects to B",
      "the connection is verified",
      "sentinel 2 first answers A",
      "the locks leave the primary that most sentinels name"
    ])
  })

  it("trusting any lookup", () => {
    assert.strictEqual(explore(3, naive, { states: [safe] }).trace.at(-1), astray)
  })

  it("a duplicate that knows only the configured sentinel", () => {
    assert.match(explore(3, naive, { states: [live(naive, ["nothing"])] }).trace.join(), /the locks stay down/)
  })

  it("never returning to a client that was refused a write", () => {
    assert.deepStrictEqual(explore(0, naive, { states: [live(naive, ["duplicates cannot log in"])] }).trace, [
      "the connection gets READONLY or times out",
      "the locks stay down, and what stays wrong is: duplicates cannot log in"
    ])
  })

  it("a veto for one sentinel that names the server in use", () => {
    assert.strictEqual(explore(3, veto, { states: [safe] }).trace.at(-1), astray)
  })

  it("returning to the client whenever it reconnects", () => {
    assert.strictEqual(explore(3, eagerReturn, { states: [safe] }).trace.at(-1), astray)
  })
})
