import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Inbox } from "../../../src/internal/port/inbox.js"

describe("an inbox", () => {
  it.effect("An inbox is read in order, also when its reader adds a message", () =>
    Effect.gen(function*() {
      const inbox = new Inbox<number>()
      const read: Array<string> = []
      inbox.offer(1)
      yield* inbox.readBy((event) => {
        read.push(`begins ${event}`)
        if (event < 3) inbox.offer(event + 1)
        read.push(`ends ${event}`)
      })
      inbox.offer(4)
      assert.deepStrictEqual(read, [1, 2, 3, 4].flatMap((event) => [`begins ${event}`, `ends ${event}`]))
    }))

  it.effect("An inbox keeps its messages for the next reader when the scope of its reader has closed", () =>
    Effect.gen(function*() {
      const inbox = new Inbox<number>()
      const [first, second]: [Array<number>, Array<number>] = [[], []]
      const scope = yield* Scope.make()
      yield* Scope.provide(inbox.readBy((event) => void first.push(event)), scope)
      inbox.offer(1)
      yield* Scope.close(scope, Exit.void)
      inbox.offer(2)
      yield* inbox.readBy((event) => void second.push(event))
      assert.deepStrictEqual([first, second], [[1], [2]])
    }))
})
