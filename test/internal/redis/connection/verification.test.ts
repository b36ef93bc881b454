import { assert, describe, it } from "@effect/vitest"
import type { Verdict } from "../../../../src/internal/redis/connection/verification.js"
import { verify } from "../../../../src/internal/redis/connection/verification.js"
import type { Client } from "../../../../src/internal/redis/driver/driver.js"

const verdictIfInfoFails = (message: string) =>
  new Promise<Verdict>((resolve) =>
    verify({
      // SAFETY: these checks use nothing else.
      client: { info: () => Promise.reject(new Error(message)) } as unknown as Client,
      ...{ database: undefined, prefix: undefined, isDeposed: undefined, whyStranger: undefined },
      ...{ needsPrimary: true, wasOutOfSync: false, onServer: () => {}, now: () => 0, hasEnded: () => false }
    }, resolve)
  )

describe("the verification of a socket", () => {
  it("G117, R41: A busy server is not taken for one that never identifies itself, which would have no grace", async () => {
    const verdict = await verdictIfInfoFails("BUSY Redis is busy running a script")
    assert(verdict._tag === "Failed")
    assert.strictEqual(verdict.failure.reason, "RefusedForNow")
  })

  it("R41: A server that forbids `INFO` is used anyway", async () => {
    assert.deepStrictEqual(await verdictIfInfoFails("NOPERM no permissions to run 'info'"), { _tag: "Verified" })
  })
})
