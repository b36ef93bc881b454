/** Which servers count as members of a cluster. test/system/servers has the same questions on real ones. */
import { assert, describe, it } from "@effect/vitest"
import { adopt, standingOf } from "../../../../src/internal/redis/cluster/membership.js"
import { readTopology } from "../../../../src/internal/redis/driver/slots.js"

/** Each shard lists its servers as `port:id`, the primary first. */
const mapOf = (...shards: ReadonlyArray<string>) => {
  const serverOf = (server: string) => ["host", ...server.split(":")]
  return readTopology(shards.map((shard, slot) => [slot, slot, ...shard.split(" ").map(serverOf)]), "")!
}

describe("R69: The standing of a server, by its map", () => {
  const last = adopt(mapOf("1:a 4:d", "2:b 5:e", "3:c 6:f"))

  it.each([
    ["the same cluster", "Member", mapOf("1:a 4:d", "2:b 5:e", "3:c 6:f")],
    ["the same nodes at new addresses", "Member", mapOf("7:a", "8:b", "9:c")],
    ["what is left after a scale-in", "Member", mapOf("1:a")],
    ["a promoted replica among new nodes", "Member", mapOf("4:d", "7:x", "8:y")],
    ["new nodes at most addresses of the primaries", "Member", mapOf("1:x", "2:y", "9:z")],
    ["a stranger at the address of one primary", "Foreign", mapOf("2:x")],
    ["strangers at the addresses of all replicas", "Foreign", mapOf("4:x", "5:y", "6:z")],
    ["a node that was removed", "Empty", mapOf()]
  ])("%s is %s", (_, standing, map) => assert.strictEqual(standingOf(map, last), standing))

  it("Half of the addresses are not enough", () => {
    assert.strictEqual(standingOf(mapOf("1:x"), adopt(mapOf("1:a", "2:b"))), "Foreign")
  })

  it("Without a former map or its IDs, every map counts unless it is empty", () => {
    for (const former of [undefined, adopt(mapOf("1", "2"))]) {
      assert.deepStrictEqual([standingOf(mapOf("9:x"), former), standingOf(mapOf(), former)], ["Member", "Empty"])
    }
  })
})

describe("R69: The standing of a server with unknown node IDs, by its replication IDs", () => {
  const last = { ...mapOf("1:a 2:b"), replicationIds: new Map([["host:1", ["ours"]]]) }

  it.each([
    ["a new replica that has taken over", "Member", mapOf("2:x"), ["new", "ours"]],
    ["a stranger at the address of the replica", "Foreign", mapOf("2:x"), ["theirs"]],
    ["a server there that refuses INFO", "Foreign", mapOf("2:x"), undefined],
    ["a copy of our data at another address", "Foreign", mapOf("9:x"), ["new", "ours"]],
    ["such a copy whose replica has a known address", "Foreign", mapOf("9:x 2:y"), ["new", "ours"]]
  ])("%s is %s", (_, standing, map, ids) => assert.strictEqual(standingOf(map, last, ids), standing))

  it("They do not count with several shards, where a removed replica keeps them", () => {
    const sharded = { ...last, ...mapOf("1:a 2:b", "3:c") }
    assert.strictEqual(standingOf(mapOf("2:x"), sharded, ["new", "ours"]), "Foreign")
    assert.strictEqual(standingOf(mapOf("2:x", "3:c"), sharded, ["new", "ours"]), "Member")
  })

  it("They count for as long as their server is on the map", () => {
    const standingAfter = (shard: string) => standingOf(mapOf("2:x"), adopt(mapOf(shard), last), ["ours"])
    assert.deepStrictEqual(["1:a 2:b", "3:c 2:b"].map(standingAfter), ["Member", "Foreign"])
  })
})
