/** How `dlock` reads durations. */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { parseDuration } from "../../cli/shared/flags.js"

const millisOf = (text: string) => Option.getOrUndefined(Option.map(parseDuration(text), Duration.toMillis))

describe("a duration on the command line", () => {
  it.each<[string, number]>([
    ["0", 0],
    ["0s", 0],
    ["500ms", 500],
    ["30s", 30_000],
    ["30 s", 30_000],
    ["30sec", 30_000],
    ["30 seconds", 30_000],
    ["5min", 300_000],
    ["5m", 300_000],
    ["1.5h", 5_400_000],
    ["1m30s", 90_000],
    ["1h 30m", 5_400_000],
    ["2 days", 172_800_000],
    ["PT30S", 30_000],
    ["PT1M30S", 90_000],
    ["P1DT12H", 129_600_000],
    ["500 micros", 0.5],
    ["Infinity", Infinity]
  ])("`dlock` accepts the duration %s", (text, millis) => assert.strictEqual(millisOf(text), millis))

  it.each(["", "90", "s", "soon", "30x", "1m30", "P", "PT", "P1M", "30s!", "1..5s"])(
    "`dlock` rejects the duration \"%s\"",
    (text) => assert.isUndefined(millisOf(text))
  )
})
