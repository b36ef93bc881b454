/** The messages that carry an outcome, or a relayed text. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { relayedLengthMax } from "../../../src/internal/port/flightStore.js"
import { decode } from "../../../src/internal/redis/pubsub/messages.js"
import { redisUrl } from "../../support/needs.js"
import { redis } from "../backends.js"
import { outcome, world as worldOf } from "./clients.js"

const url = redisUrl()

const world = worldOf(redis(url))

it.live("A message has its outcome unchanged, or says that it is stored", () =>
  Effect.gen(function*() {
    const { a, b, id } = yield* world
    const half = 32_768
    const payloads = ["", "\n", "two\nlines\n", "{\"v\":1,\"ended\":[\"t\",\"1\"]}", "\u0000\"\\", "ü".repeat(half)]
    for (const [i, payload] of [...payloads, `${"ü".repeat(half)}.`].entries()) {
      yield* a.join(`a${i}`, { id: `${id}-${i}` })
      yield* b.join(`b${i}`, { id: `${id}-${i}` })
      yield* a.finish(`a${i}`, payload, { id: `${id}-${i}` })
      const events = yield* b.events
      assert.deepStrictEqual(events.map((event) => "token" in event && event.token), [`b${i}`])
      if (i < payloads.length) assert.strictEqual(outcome(events[0]!), payload)
      else assert.strictEqual(events[0]!._tag, "Stored")
    }
  }))

it("R19: A message with an outcome is read as a whole or not at all", () => {
  const read = (message: string) => Option.getOrUndefined(decode(message))
  const event = (payload: string) => ({ _tag: "Outcome" as const, token: "t", finishedAt: 12, payload })
  assert.deepStrictEqual(read(`{"v":1,"ended":["t","12"]}\n[1]`), [event("[1]")])
  assert.deepStrictEqual(read(`{"v":1,"ended":["t","12"]}\n1\n2\n`), [event("1\n2\n")])
  assert.deepStrictEqual(read(`{"v":1,"ended":["t","12"]}\n`), [event("")])
  for (
    const message of [
      `{"v":1,"ended":["t","12"]}`,
      `{"v":1,"ended":["t"]}\n1`,
      `{"v":1,"ended":["t","12","u"]}\n1`,
      `{"v":1,"ended":["t",12]}\n1`,
      `{"v":1,"ended":["t","-1"]}\n1`,
      `{"v":1,"ended":["t","1e3"]}\n1`,
      `{"v":1,"ended":["t\\"","12"]}\n1`,
      `{"v":2,"ended":["t","12"]}\n1`,
      ` {"v":1,"ended":["t","12"]}\n1`,
      `{"v":1,"ended":["t","12"]} \n1`,
      `\n`,
      `{"v":1,"ended":["t","12"]}\n${"x".repeat(200_000)}`
    ]
  ) {
    assert.isUndefined(read(message), message.slice(0, 60))
  }
})

it("R19, R91: A message with a relayed text is read as a whole or not at all", () => {
  const read = (message: string) => Option.getOrUndefined(decode(message))
  const header = `{"v":1,"relayed":["t","s"]}`
  assert.deepStrictEqual(read(`${header}\n0\na\n`), [{ _tag: "Relayed", token: "t", sender: "s", body: "0\na\n" }])
  for (
    const message of [
      header,
      ...[`["t"]`, `["t",""]`, `["t",1]`, `["t","s","u"]`, `["t\\"","s"]`].map((to) => `{"v":1,"relayed":${to}}\n0`),
      `{"v":2,"relayed":["t","s"]}\n0`,
      ` ${header}\n0`,
      `${header} \n0`,
      `\n${header}\n0`,
      `${header}\n${"x".repeat(relayedLengthMax + 1_024)}`
    ]
  ) {
    assert.isUndefined(read(message), message.slice(0, 60))
  }
})
