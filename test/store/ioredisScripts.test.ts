/** Script calls that the library encodes itself must be those that ioredis would send. */
import { assert, it } from "@effect/vitest"
import { Command, Redis } from "ioredis"
import { evalshaAsciiOf } from "../../src/internal/redis/driver/ioredisScripts.js"

/** A client that never connects, and the commands that it was given. */
const setup = () => {
  const client = new Redis({ lazyConnect: true })
  const sent: Array<Command> = []
  client.sendCommand = (command) => sent.push(command)
  return { client, sent, evalsha: evalshaAsciiOf(client, Command) ?? assert.fail("The client has no special options") }
}

it("A script call has the same bytes and arguments as one that ioredis encodes", () => {
  const { client, evalsha, sent } = setup()
  const keys = ["a", "b\r\n$1\r\nc"]
  const args = ["", 0, -1, 1_700_000_000_000_000, "\0\x7f", "x".repeat(70_000)]
  assert.strictEqual(evalsha("sha", keys, args), sent[0]?.promise)
  void client.evalsha("sha", keys.length, ...keys, ...args)
  const [ours, theirs] = sent.map((command) => [command.name, command.args, command.toWritable({})])
  assert.lengthOf(sent, 2)
  assert.deepStrictEqual(ours, theirs)
})

it.each(["é", "\x80", "鍵", "🔒", "\ud800"])("A script call with %j is left to ioredis", (text) => {
  const { evalsha, sent } = setup()
  assert.isUndefined(evalsha("sha", [text], []))
  assert.isUndefined(evalsha("sha", ["key"], [text]))
  assert.isEmpty(sent)
})

it.each([{ keyPrefix: "app:" }, { enableAutoPipelining: true }])("ioredis encodes all calls with %j", (options) => {
  assert.isUndefined(evalshaAsciiOf(new Redis({ ...options, lazyConnect: true }), Command))
})
