/** The ticks of an expression are the same whenever a process asks, also around a change of the clocks. */
import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { define } from "../../../../src/internal/cron/definition.js"
import { latestTick } from "../../../../src/internal/cron/rules/ticks.js"
import { plainCron } from "../../../support/plainCron.js"

const ticksOf = (expression: string, timeZone?: string) => define("k", expression, { ...plainCron, timeZone }).ticks
const utc = (text: string) => Date.parse(`2027-${text}Z`)

it.for(
  [
    ["Europe/Berlin", "30 2 * * *", "03-27T01:30 03-28T01:30 03-29T00:30"],
    ["Europe/Berlin", "30 2 * * *", "10-30T00:30 10-31T00:30 11-01T01:30"],
    ["Europe/Berlin", "0 3 * * *", "10-30T01:00 10-31T02:00 11-01T02:00"],
    ["Europe/Berlin", "15,45 2,4 * * *", "03-27T03:45 03-28T01:15 03-28T01:45 03-28T02:15"],
    ["Europe/Berlin", "*/30 * * * *", "03-28T00:30 03-28T01:00 03-28T01:30 03-28T02:00"],
    ["Europe/Berlin", "*/30 * * * *", "10-31T00:00 10-31T00:30 10-31T01:00 10-31T01:30 10-31T02:00"],
    ["Europe/Berlin", "0 */1 * * *", "10-30T23:00 10-31T00:00 10-31T01:00 10-31T02:00 10-31T03:00"],
    ["Europe/Berlin", "30 0-23 * * SUN", "10-30T23:30 10-31T00:30 10-31T01:30 10-31T02:30 10-31T03:30"],
    ["Europe/Berlin", "0 */2 * * *", "10-30T22:00 10-31T00:00 10-31T03:00 10-31T05:00"],
    ["Europe/Berlin", "0 1-23 * * *", "10-30T23:00 10-31T00:00 10-31T02:00"],
    ["America/St_Johns", "@hourly", "11-07T02:30 11-07T03:30 11-07T04:30 11-07T05:30"],
    ["America/Santiago", "0 * * * SAT", "04-04T01:00 04-04T02:00 04-04T03:00 04-10T04:00"],
    ["Australia/Lord_Howe", "45 * * * *", "04-03T13:45 04-03T14:45 04-03T15:15 04-03T16:15"],
    ["Antarctica/Troll", "0 * * * *", "10-30T22:00 10-30T23:00 10-31T00:00 10-31T01:00 10-31T02:00 10-31T03:00"],
    ["America/New_York", "30 2 * * *", "03-13T07:30 03-14T07:30 03-15T06:30"],
    ["America/New_York", "30 1 * * *", "11-06T05:30 11-07T05:30 11-08T06:30"],
    ["America/Santiago", "0 0 * * *", "09-04T04:00 09-05T04:00 09-06T03:00"],
    ["Australia/Lord_Howe", "15 2 * * *", "10-01T15:45 10-02T15:45 10-03T15:15"],
    ["Australia/Lord_Howe", "45 1 * * *", "04-02T14:45 04-03T14:45 04-04T15:15"]
  ] as const
)("R71: In %s, the ticks of %s are %s", ([zone, expression, listed]) => {
  const [ticks, all] = [ticksOf(expression, zone), listed.split(" ").map(utc)]
  for (let time = all[0]!; time < all.at(-1)!; time += 600_000) {
    assert.strictEqual(ticks.after(time), all.find((tick) => tick > time), new Date(time).toISOString())
  }
  for (const tick of all) {
    assert.deepStrictEqual([ticks.after(tick - 1), latestTick(ticks, all[0]!, tick)], [tick, tick])
  }
})

it("A job that runs each second goes on through the repeated hour", () => {
  assert.strictEqual(ticksOf("* * * * * *", "Europe/Berlin").after(utc("10-31T01:00:01")), utc("10-31T01:00:02"))
})

it.for("ACT ART AST BST CST ECT EST IST MIT MST NST PRT PST SST VST bst".split(" "))(
  "The zone %s is rejected, and the error says what the runtime takes it for",
  (zone) => {
    const error = Result.getOrElse(Result.try(() => ticksOf("@daily", zone)), String)
    const [, readAs] = /^TypeError.*ambiguous abbreviation.* reads as ([^ .]+)/.exec(String(error))!
    const midnight = new Date(ticksOf("@daily", readAs).after(utc("07-01T00:00")))
    assert.strictEqual(midnight.toLocaleTimeString("en-GB", { timeZone: zone }), "00:00:00")
  }
)

it.for(["UTC", "GMT", "CET", "JST", "EST5EDT", "Europe/London", "Etc/GMT+5", "+02:00"])(
  "The zone %s is accepted",
  (zone) => assert.doesNotThrow(() => ticksOf("@daily", zone))
)

it.for([["* * * * * *", "06-01T12:00:07"], ["* * 2 * * *", "06-01T02:59:59"], ["0 2 1 1,3 *", "03-01T02:00"]] as const)(
  "The latest tick of %s is found in few steps after months",
  ([expression, latest]) => {
    const { after } = ticksOf(expression)
    let steps = 0
    const counted = { after: (time: number) => (steps++, after(time)) }
    assert.strictEqual(latestTick(counted, utc("01-01T02:00"), utc("06-01T12:00:07.900")), utc(latest))
    assert.isBelow(steps, 70)
  }
)
