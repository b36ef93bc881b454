import { assert, it } from "@effect/vitest"
import * as Tokens from "../../../src/internal/util/tokens.js"

it("R11, R19: Tokens are different UUIDs with 22 random digits, and only their service recognizes them", () => {
  const [own, other] = [Tokens.make("-", Tokens.makeSecret()), Tokens.make("", Tokens.makeSecret())]
  const all = Array.from({ length: 2_000 }, own.make)
  assert.strictEqual(new Set(all).size, all.length)
  for (const token of all) assert.match(token, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/)
  const digits = Array.from({ length: 36 }, (_, place) => new Set(all.map((token) => token[place])).size)
  assert.lengthOf(digits.filter((count) => count === 16), 22)
  assert.isTrue(all.every(own.isOwn))
  assert.isFalse(all.some(other.isOwn))
  assert.match(other.make(), /^[\da-f]{32}$/)
})
