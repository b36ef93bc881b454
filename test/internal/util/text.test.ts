/** How options and the command line read durations. */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { parseDuration } from "../../../src/internal/util/text.js"

const millisOf = (text: string) => Option.getOrUndefined(Option.map(parseDuration(text), Duration.toMillis))

describe("a duration as text", () => {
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
    ["1.1s", 1_100],
    [" 5 Seconds\n", 5_000],
    ["100MS", 100],
    ["5 MIN", 300_000],
    ["1H30M", 5_400_000],
    ["pt1m", 60_000],
    ["Infinity", Infinity]
  ])("The duration %s is accepted", (text, millis) => assert.strictEqual(millisOf(text), millis))

  it.each([
    "",
    "90",
    "s",
    "soon",
    "30x",
    "1m30",
    "P",
    "PT",
    "P1M",
    "30s!",
    "1..5s",
    "1M",
    "1 M 2d",
    "p1m",
    "-5s",
    "1,5s"
  ])(
    "The duration \"%s\" is rejected",
    (text) => assert.isUndefined(millisOf(text))
  )

  it("A text in Effect's own syntax has the value that Effect gives it", () => {
    const units = ["nano", "micro", "milli", "second", "minute", "hour", "day", "week"].flatMap((
      one
    ) => [one, `${one}s`])
    const texts = ["2 ", "-2 ", "1.1 \t"].flatMap((amount) => units.map((unit) => amount + unit))
    for (const text of [...texts, "-Infinity"]) {
      // SAFETY: the result is `None` if the text is not a duration.
      assert.deepStrictEqual(parseDuration(text), Duration.fromInput(text as Duration.Input), text)
    }
  })

  it("Reading a duration creates no error, which would slow down every call", () => {
    const construct = vi.fn(Reflect.construct)
    vi.stubGlobal("Error", new Proxy(Error, { construct }))
    try {
      for (const text of ["1h", "1 h", "5 Min", "1h 30m", "1hour", "500 milliseconds", "1 hour 5 minutes", "PT30S"]) {
        parseDuration(text)
      }
    } finally {
      vi.unstubAllGlobals()
    }
    assert.isEmpty(construct.mock.calls)
  })
})
