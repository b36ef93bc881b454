/**
 * RFC 9111, section by section: what each field and directive means to the cache of `HttpFanout`. A response arrives at
 * noon, and `keep` is ten minutes.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Freshness from "../../../src/internal/http/freshness.js"

const noon = Date.parse("2030-01-01T12:00:00Z")
const at = (seconds: number): string => new Date(noon + seconds * 1_000).toUTCString()
const minute = 60
const keep = 10 * minute

interface Given {
  readonly status?: number
  readonly request?: Readonly<Record<string, string>>
  /** How long the upstream took, in seconds. */
  readonly took?: number
}

/** The response headers, the seconds for which the response is stored, and any special conditions. */
type Row = readonly [response: Readonly<Record<string, string>>, seconds: number, given?: Given]

const control = (value: string) => ({ "cache-control": value })
const authorization = { authorization: "Bearer a" }

const sections: Readonly<Record<string, ReadonlyArray<Row>>> = {
  "3: a response is stored only if its status and its directives allow it": [
    [{}, keep],
    ...[203, 204, 300, 301, 308, 404, 405, 410, 414].map((status): Row => [{}, keep, { status }]),
    ...[206, 302, 304, 307, 400, 401, 403, 429, 500, 503].map((status): Row => [control("max-age=60"), 0, { status }]),
    [control("no-store"), 0],
    [control("max-age=60, No-Store"), 0],
    [control("must-understand, no-store"), 0]
  ],
  "3.5: a response to a request with Authorization is stored only if it says that a shared cache may": [
    [{}, 0, { request: authorization }],
    [control("max-age=60"), 0, { request: authorization }],
    [control("max-age=60, public"), minute, { request: authorization }],
    [control("max-age=60, must-revalidate"), minute, { request: authorization }],
    [control("s-maxage=60"), minute, { request: authorization }],
    [control("max-age=60, proxy-revalidate"), 0, { request: authorization }],
    [control("public, private"), 0, { request: authorization }]
  ],
  "4.2.1: the lifetime is that of s-maxage, max-age or Expires, in this order, and `keep` at most": [
    [control("s-maxage=60, max-age=120"), minute],
    [control("max-age=120, s-maxage=60"), minute],
    [{ ...control("max-age=60"), expires: at(120) }, minute],
    [{ expires: at(minute) }, minute],
    [{ expires: at(minute), date: at(0) }, minute],
    [control("max-age=3600"), keep],
    [control("public, immutable"), keep],
    [control("max-age=0"), 0],
    [control("s-maxage=0, max-age=60"), 0]
  ],
  "4.2.1: a lifetime that is wrong or contradicts another one is not trusted": [
    [control("max-age=soon"), 0],
    [control("max-age=-1"), 0],
    [control("max-age"), 0],
    [control("max-age=1.5"), 0],
    [control("max-age=60, max-age=120"), minute],
    [control("max-age=99999999999999999999"), keep],
    [{ expires: "0" }, 0],
    [{ expires: "-1" }, 0],
    [{ expires: "3000" }, 0],
    [{ expires: `${at(60)}, ${at(120)}` }, 0],
    [{ expires: at(-60) }, 0]
  ],
  "4.2.3: the age counts from when the response was made": [
    [{ ...control("max-age=60"), age: "40" }, 20],
    [{ ...control("max-age=60"), age: "60" }, 0],
    [{ ...control("max-age=60"), age: "40, 50" }, 20],
    [{ ...control("max-age=60"), age: "old" }, minute],
    [{ ...control("max-age=60"), date: at(-40) }, 20],
    [{ ...control("max-age=60"), date: at(-40), age: "50" }, 10],
    [{ ...control("max-age=60"), date: at(40) }, minute],
    [{ ...control("max-age=60"), date: "yesterday" }, minute],
    [{ ...control("max-age=60"), age: "40" }, 15, { took: 5 }],
    [{ date: at(-60), expires: at(60) }, minute],
    [{ age: "999999" }, keep]
  ],
  "5.2.2: directives of the response, in any form that HTTP allows": [
    [control("no-cache"), 0],
    [control("no-cache=\"set-cookie\", max-age=60"), 0],
    [control("private"), 0],
    [control("private=\"x-user, x-tenant\", max-age=60"), 0],
    [control("max-age=\"60\""), minute],
    [control("MAX-AGE=60"), minute],
    [control(" ,, max-age=60 ,"), minute],
    [control("extension=\"no-store, private\", max-age=60"), minute],
    [control("must-revalidate"), keep],
    [control("proxy-revalidate, no-transform"), keep],
    [control("stale-while-revalidate=600, stale-if-error=600, max-age=60"), minute]
  ],
  "5.6.7 of RFC 9110: a date has one of three forms, all in GMT": [
    [{ expires: "Tuesday, 01-Jan-30 12:01:00 GMT" }, minute],
    [{ expires: "Tue Jan  1 12:01:00 2030" }, minute]
  ]
}

describe("how long a shared cache stores a response", () => {
  for (const [section, rows] of Object.entries(sections)) {
    it(section, () => {
      for (const [headers, seconds, { request = {}, status = 200, took = 0 } = {}] of rows) {
        const response = { status, headers, at: noon, requestedAt: noon - took * 1_000 }
        const millis = Freshness.storableMillis(request, response, keep * 1_000)
        assert.strictEqual(millis, seconds * 1_000, JSON.stringify([status, headers, request]))
      }
    })
  }

  it("6.6.1 of RFC 9110: a response without a valid date gets the one at which it arrived", () => {
    for (const date of [{}, { date: "now" }]) {
      assert.deepStrictEqual(Freshness.dated({ headers: date, at: noon + 999 }), { date: at(0) })
    }
    assert.deepStrictEqual(Freshness.dated({ headers: { date: at(-5) }, at: noon }), { date: at(-5) })
  })

  it("5.2.1: a request accepts a stored response that suits its directives", () => {
    // The stored response is 30 seconds old, and stays fresh for another 30.
    const rows: ReadonlyArray<readonly [control: string, wantsFresh: boolean, accepts: boolean]> = [
      ["", false, true],
      ["no-cache", true, true],
      ["max-age=0", true, false],
      ["max-age=30", false, true],
      ["max-age=29", false, false],
      ["min-fresh=30", false, true],
      ["min-fresh=31", false, false],
      ["max-stale, no-transform, only-if-cached", false, true]
    ]
    for (const [value, wantsFresh, accepts] of rows) {
      assert.strictEqual(Freshness.wantsFresh(control(value)), wantsFresh, value)
      assert.strictEqual(Freshness.accepts(control(value), 30_000, 30_000), accepts, value)
    }
  })
})
