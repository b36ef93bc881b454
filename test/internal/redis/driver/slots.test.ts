/** What a cluster says of its slots. */
import { assert, describe, it } from "@effect/vitest"
import { readTopology } from "../../../../src/internal/redis/driver/slots.js"

describe("the reply to CLUSTER SLOTS", () => {
  it("A server without a host has the host that was asked", () => {
    for (const host of [null, ""]) {
      const found = readTopology([[0, 16_383, [host, 7_001, "id"]]], "redis.test")
      assert.strictEqual(found?.owners[5], "redis.test:7001")
      assert.deepStrictEqual([...found?.addresses.values() ?? []], [{ host: "redis.test", port: 7_001 }])
    }
  })

  it("A server with the port 0 has no address, but keeps its ID", () => {
    const found = readTopology([[0, 16_383, ["", 0, "moved"]]], "redis.test")
    assert.deepStrictEqual([found?.owners[5], found?.addresses.size, found?.ids.has("moved")], [undefined, 0, true])
  })

  it("A server with the host `?` has no address", () => {
    const found = readTopology([
      [0, 99, ["?", 7_001, "unknown"], ["10.0.0.2", 7_002, "replica"]],
      [100, 16_383, ["10.0.0.3", 7_003, "known"]]
    ], "redis.test")
    assert.isUndefined(found?.owners[5])
    assert.strictEqual(found?.owners[100], "10.0.0.3:7003")
    assert.deepStrictEqual([...found?.addresses.keys() ?? []], ["10.0.0.2:7002", "10.0.0.3:7003"])
  })
})
