/** Requests that an engine sends without a fiber. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Direct from "../../src/internal/port/direct.js"

/** What the two callbacks of `send` have got. */
const sent = <A, E>(request: Effect.Effect<A, E>) => {
  const answers: Array<A> = []
  const inFibers: Array<Exit.Exit<A, E>> = []
  Direct.send(request, (answer) => answers.push(answer), (rest) => inFibers.push(Effect.runSyncExit(rest)))
  return { answers, inFibers }
}

const answering = <A, E>(rest: Effect.Effect<A, E>) => Direct.make<A, E>((resume) => resume(rest))

describe("a direct request", () => {
  it("A request that succeeds needs no fiber", () => {
    assert.deepStrictEqual(sent(answering(Effect.succeed(1))), { answers: [1], inFibers: [] })
  })

  it("A failure or a further step continues in a fiber", () => {
    assert.deepStrictEqual(sent(answering(Effect.fail("no"))), { answers: [], inFibers: [Exit.fail("no")] })
    assert.deepStrictEqual(sent(answering(Effect.sync(() => 1))), { answers: [], inFibers: [Exit.succeed(1)] })
  })

  it("An effect that wraps the request is not skipped", () => {
    const wrapped = Effect.map(answering(Effect.succeed(1)), (n) => n + 1)
    assert.deepStrictEqual(sent(wrapped), { answers: [], inFibers: [Exit.succeed(2)] })
  })

  it("A request that throws ends with a defect, and a later answer is ignored", () => {
    const error = new Error("The client has thrown")
    let answer = (_: Effect.Effect<number>): void => {}
    const got = sent(Direct.make<number, never>((resume) => {
      answer = resume
      throw error
    }))
    answer(Effect.succeed(1))
    assert.deepStrictEqual(got, { answers: [], inFibers: [Exit.die(error)] })
  })
})
