/**
 * What it costs to encode and decode rows with dates, beside the same rows with their dates as text. It fails if a
 * target is missed.
 *
 *   npm run bench -- values
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Payload from "../src/internal/flight/payload.js"
import { median } from "./support/stats.js"

const rowsOf = (length: number, dateOf: (time: number) => unknown) =>
  Array.from({ length }, (_, id) => ({
    id,
    name: `Customer ${id}`,
    email: `customer${id}@shop.example`,
    isActive: true,
    createdAt: dateOf(1.7e12 + id),
    updatedAt: dateOf(1.8e12 + id)
  }))

const millisOf = (rows: unknown): number => {
  const startedAt = performance.now()
  const payload = Effect.runSync(Payload.write(Exit.succeed(rows), undefined))
  Effect.runSync(Payload.read("id", payload, undefined))
  return performance.now() - startedAt
}

const measure = (count: number) => {
  const withText = rowsOf(count, (time) => new Date(time).toISOString())
  const withDates = rowsOf(count, (time) => new Date(time))
  const rounds = Array.from({ length: 200 }, () => ({ text: millisOf(withText), dates: millisOf(withDates) }))
  const [text, dates] = [median(rounds.map(({ text }) => text)), median(rounds.map(({ dates }) => dates))]
  console.log(`| ${count} | ${text.toFixed(1)} | ${dates.toFixed(1)} | ${(dates / text).toFixed(1)} |`)
  return { text, dates }
}

console.log("| rows | dates as text (ms) | dates (ms) | ratio |\n| --- | --- | --- | --- |")
const [few, many] = [measure(500), measure(5_000)]
if ([few, many].some(({ dates, text }) => dates > 2.5 * text) || many.dates > 15 * few.dates) {
  console.error("Dates may cost 2.5 times as much as text, and ten times the rows 15 times as much")
  process.exitCode = 1
}
