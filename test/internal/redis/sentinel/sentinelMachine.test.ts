/** What the exploration in test/simulation/exploration leaves out: the names of sentinels and servers. */
import { assert, it } from "@effect/vitest"
import type { ClientOptions } from "../../../../src/internal/redis/driver/clients.js"
import { leadsTo } from "../../../../src/internal/redis/sentinel/leadsTo.js"
import * as Machine from "../../../../src/internal/redis/sentinel/sentinelMachine.js"

it("R64: A sentinel with two names has one vote, and is asked last if it is outvoted", () => {
  const answers = [["first", "1", "old"], ["1", "1", "old"], ["2", "2", "new"], ["3", "3", "new"]] as const
  const state = answers.reduce(
    (state, [sentinel, voter, server]) =>
      Machine.step(state, { _tag: "Answered", sentinel, answer: { voter, server } }),
    Machine.initial
  )
  assert.deepStrictEqual(Machine.candidates(state), ["new"])
  assert.deepStrictEqual(Machine.lookupOrder(state, ["first", "dead", "2", "3"]), ["2", "3", "first", "dead"])
})

it.each<[string | undefined, string, ClientOptions, boolean]>([
  ["10.0.0.1", "10.0.0.1:6379", {}, true],
  ["10.0.0.1", "10.0.0.2:6379", {}, false],
  ["10.0.0.1", "10.0.0.1:6380", {}, false],
  ["127.0.0.1", "localhost:6379", {}, true],
  ["10.0.0.1", "localhost:6379", {}, false],
  ["127.0.0.1", "0.0.0.0:6379", {}, true],
  ["fd00::1", "FD00:0:0:0:0:0:0:1:6379", {}, true],
  ["::ffff:10.0.0.1", "10.0.0.1:6379", {}, true],
  ["10.0.0.1", "inner:1", { natMap: { "inner:1": { host: "10.0.0.1", port: 6379 } } }, true],
  ["10.0.0.1", "10.0.0.2:6379", { enableTLSForSentinelMode: true, tls: { host: "10.0.0.1" } }, true],
  [undefined, "10.0.0.2:6379", {}, true]
])("R64: A socket to %s leads to %s with %j: %s", async (remoteAddress, server, options, expected) => {
  assert.strictEqual(await leadsTo({ remoteAddress, remotePort: 6379 }, server, options), expected)
})

it("R64: A server for which `natMap` throws is like an unknown host", async () => {
  const natMap = () => {
    throw new Error("no route")
  }
  assert.isUndefined(await leadsTo({ remoteAddress: "10.0.0.1", remotePort: 6379 }, "10.0.0.1:6379", { natMap }))
})
