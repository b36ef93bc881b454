/** The syntax of schedules. 1 January 2027 is a Friday. */
import { assert, it } from "@effect/vitest"
import * as fs from "node:fs"
import { define } from "../../../../src/internal/cron/definition.js"
import { plainCron } from "../../../support/plainCron.js"

const firstTicks = (count: number, expression: string, timeZone?: string): ReadonlyArray<string> => {
  const { ticks } = define("k", expression, { ...plainCron, timeZone })
  let time = Date.parse("2027-01-01")
  return Array.from({ length: count }, () => new Date(time = ticks.after(time)).toISOString())
}

it.for(Object.entries({
  "@hourly": "0 * * * *",
  " @daily\r\n": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@weekly": "0 0 * * 0",
  "@monthly": "0 0 1 * *",
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
  "*/60 * * * * *": "* * * * *",
  "*/60 * * * *": "0 * * * *",
  "0/60 */24 * * *": "0 0 * * *",
  "30/60 2-23/24 * * *": "30 2 * * *",
  "0 0 12 * * ?": "0 12 * * *",
  "0 3 15 * ?": "0 3 15 * *",
  "0 3 ? * Mon-Fri": "0 3 * * 1-5",
  "0 3 * April,July Monday-Wednesday": "0 3 * 4,7 1-3",
  "0 3 1 January-December/3 *": "0 3 1 1,4,7,10 *",
  "0 3 */2 * Monday": "0 3 */2 * 1",
  "0 3 2 * Sat-Sun": "0 3 2 * 6,0",
  "0 3 * * Mon-Sun": "0 3 * * *",
  "0 3 * * 7-1": "0 3 * * 0,1",
  "58-1 22-6,12 * * *": "58,59,0,1 22,23,0-6,12 * * *",
  "0 3 30-2 Nov-Feb *": "0 3 30,31,1,2 11,12,1,2 *"
}))("%j means %s, in any letter case", ([typed, plain]) => {
  for (const text of [typed, typed.toUpperCase(), typed.toLowerCase()]) {
    assert.deepStrictEqual(firstTicks(50, text), firstTicks(50, plain))
  }
})

it.for(
  [
    ["*/45 * * * *", "UTC", "2027-01-01T00:45 2027-01-01T01:00 2027-01-01T01:45"],
    ["0 3 2 * mon", "UTC", "2027-01-02T03:00 2027-01-04T03:00"],
    ["0 3 */2 * mon", "UTC", "2027-01-11T03:00 2027-01-25T03:00"],
    ["0 3 1-31/2 * mon", "UTC", "2027-01-01T03:00 2027-01-03T03:00 2027-01-04T03:00"],
    ["0 1 L * *", "Pacific/Auckland", "2027-01-30T12:00 2027-02-27T12:00"],
    ["0 23 * * FRI#5", "America/Los_Angeles", "2027-01-30T07:00 2027-05-01T06:00"],
    ["30 2 * 3,10 0L", "Europe/Berlin", "2027-03-28T01:30 2027-10-31T00:30 2028-03-26T01:30"],
    ["0 0,12 * 2 MON#5", "UTC", "2044-02-29T00:00 2044-02-29T12:00 2072-02-29T00:00"]
  ] as const
)("The ticks of %s in %s are %s", ([expression, zone, listed]) => {
  const ticks = listed.split(" ")
  assert.deepStrictEqual(firstTicks(ticks.length, expression, zone).map((tick) => tick.slice(0, 16)), ticks)
})

type Days = ReadonlyArray<Date>
const on = (weekday: number, days: Days) => days.filter((day) => day.getUTCDay() === weekday)

const pickers: Record<string, (days: Days) => ReadonlyArray<Date | undefined>> = {
  "L * *": (days) => [days.at(-1)],
  "15,30,l * ?": (days) => [days[14], days[29], days.at(-1)],
  "* * 5L": (days) => [on(5, days).at(-1)],
  "* * 7l,1#2": (days) => [on(0, days).at(-1), on(1, days)[1]],
  "? * FridayL,MON#1,mon#5,WED": (days) => [on(5, days).at(-1), on(1, days)[0], on(1, days)[4], ...on(3, days)]
}

it.for(Object.entries(pickers))("The days of %s agree with a calendar for five years", ([fields, pick]) => {
  const expected = Array.from({ length: 60 }, (_, month) => {
    const days = Array.from({ length: 31 }, (_, day) => new Date(Date.UTC(2027, month, day + 1, 3)))
      .filter((day) => day.getUTCMonth() === month % 12)
    return days.filter((day) => pick(days).includes(day)).map((day) => day.toISOString())
  }).flat()
  assert.deepStrictEqual(firstTicks(expected.length, `0 3 ${fields}`), expected)
})

it.for(Object.entries({
  "0 24 * * *": /the hour is "24": .*0 to 23/,
  "0 24-6 * * *": /the hour is "24-6": .*0 to 23/,
  "0-99/60 * * * *": /the minute is "0-99\/60": .*0 to 59/,
  "60 * * * * *": /the second is "60"/,
  "1,,2 * * * *": /the minute is "1,,2"/,
  "*/90 * * * *": /the minute is "\*\/90": .*step from 1 to 60/,
  "*/0 * * * *": /the minute is "\*\/0": .*step from 1 to 60/,
  "0 22-6/2 * * *": /the hour is "22-6\/2": .*list/,
  "0 22-6/24 * * *": /the hour is "22-6\/24": .*list/,
  "0 3 * * FRI-MON/2": /the weekday is "FRI-MON\/2": .*list/,
  "0 3 15W * *": /the day is "15W": .*1 to 31, or L/,
  "0 3 L-2 * *": /the day is "L-2"/,
  "0 3 * Sept *": /the month is "Sept": .*JAN/,
  "0 3 * * L": /the weekday is "L": .*FRIL/,
  "0 3 * * MON#6": /the weekday is "MON#6"/,
  "0 3 * * 8L": /the weekday is "8L"/,
  "0 3 L * MON": /the day is "L": .*\* as the weekday/,
  "0 3 */2 * 5L": /the weekday is "5L": .*\* as the day/,
  "0 0 3 ? * 2": /the weekday is "2": .*name/,
  "0 3 ? * 5L": /the weekday is "5L": .*name/,
  "0 3 ? * MON,6#3": /the weekday is "MON,6#3": .*name/,
  "0 3 * * ? *": /the month is "\?": .*year/,
  "0 3 L * ? *": /the month is "\?": .*year/,
  "0 18 ? * MON-FRI *": /the hour is "\?": .*year/,
  "0 0 3 * * ? 2027": /not 7.*year/,
  "CRON_TZ=Europe/Berlin 0 3 * * *": /`timeZone`/,
  "TZ=UTC @daily": /`timeZone`/,
  "@every 5m": /@hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually/,
  "0 3 30 February ?": /names no date/
}))(
  "%s is refused",
  ([expression, message]) => assert.throws(() => define("k", expression, plainCron), TypeError, message)
)

it("The record has the expression as it was typed, so that all releases see the same schedule", () => {
  assert.strictEqual(define("k", " 00\t3 */2 JUL Mon-FRI ", plainCron).schedule, "00 3 */2 JUL Mon-FRI UTC")
  assert.strictEqual(define("k", "@Daily", plainCron).schedule, "@Daily UTC")
})

it("The expressions in the manual are valid", () => {
  const read = (page: string) => fs.readFileSync(new URL(`../../../../docs/${page}.md`, import.meta.url), "utf8")
  const pages = read("cron") + read("cron-in-depth")
  const expressions = pages.match(/(?<=`)(@[a-z]+|[\d*][^` ]*( [^` ]+){4,5})(?=`)/g) ?? []
  assert.isAbove(expressions.length, 15)
  for (const expression of expressions) assert.doesNotThrow(() => define("k", expression, plainCron))
})

it.for(["0 0 1-7 * MON", "0 0 0 8-14 * 2", "0 0 1-7,15-21 * Monday", "0 0 25-31 * FRI", "0 0 1-7,20 * MON"])(
  "%s is rejected, because it would run on the whole week and on every such weekday",
  (expression) => assert.throws(() => firstTicks(1, expression), TypeError, /list the days.*MON#1/)
)

it.for(["0 0 1-7 * *", "0 0 1-7 * ?", "0 0 1-7 * */7", "0 0 1,2,3,4,5,6,7 * MON", "0 0 1-6 * MON", "0 0 1-8 * MON"])(
  "%s is not mistaken for the first Monday",
  (expression) => assert.lengthOf(firstTicks(1, expression), 1)
)

it.for(Object.entries({ "GMT+7": "+07:00", "utc-5": "-05:00", "UTC+5:30": "+05:30", "GMT-10": "-10:00" }))(
  "The error about a time zone suggests its offset: %s",
  ([zone, offset]) => {
    assert.throws(() => firstTicks(1, "@daily", zone), TypeError, `write "${offset}"`)
    assert.lengthOf(firstTicks(1, "@daily", offset), 1)
  }
)
