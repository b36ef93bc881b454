import { assert, describe, it } from "@effect/vitest"
import { findReports } from "../../../../src/internal/redis/ownClients/reports.js"

const push = (keys: string) => `>2\r\n$10\r\ninvalidate\r\n${keys}`
const report = (key: string) => push(`*1\r\n$${Buffer.byteLength(key)}\r\n${key}\r\n`)

const found = (...chunks: ReadonlyArray<Buffer>) => {
  const keys: Array<string | undefined> = []
  chunks.forEach(findReports((key) => keys.push(key)))
  return keys
}

describe("findReports", () => {
  it("R89: It names the key of each report between replies, and none for a flush or several keys", () => {
    const several = push("*2\r\n$1\r\na\r\n$1\r\nb\r\n")
    const bytes = `+OK\r\n${report("é\r\n🔑")}:1\r\n${report("b")}${push("_\r\n")}${several}$3\r\na>2\r\n+OK\r\n`
    assert.deepStrictEqual(found(Buffer.from(bytes)), ["é\r\n🔑", "b", undefined, undefined])
  })

  it("R89: A reply that is cut after a `>`, as HTML can be, is no report", () =>
    assert.isEmpty(found(Buffer.from("$7\r\n<p>"), Buffer.from("</p>\r\n"))))

  it("R89: It finds a report once, and never with a wrong key, wherever two cuts fall", () => {
    const key = "dlock:flight:{é🔑}:state"
    const bytes = Buffer.from(`+OK\r\n${report(key)}:1\r\n`)
    for (let first = 0; first <= bytes.length; first++) {
      for (let second = first; second <= bytes.length; second++) {
        const keys = found(bytes.subarray(0, first), bytes.subarray(first, second), bytes.subarray(second))
        assert.lengthOf(keys, 1, `cut at ${first} and ${second}`)
        assert.oneOf(keys[0], [key, undefined])
      }
    }
  })
})
