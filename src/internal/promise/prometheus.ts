/** The metrics of the library in the text format of Prometheus. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { metrics } from "../diagnostics/telemetry.js"

/** The label of a singleton is a key of the user. */
const escaped = (text: string): string => text.replace(/[\\"]/g, "\\$&").replaceAll("\n", "\\n")

const sample = (name: string, labels: Edition.Series["labels"], value: number): string => {
  const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`)
  return `${name}${pairs.length > 0 ? `{${pairs.join()}}` : ""} ${value}`
}

const samplesOf = ({ labels, name, state }: Edition.Series): ReadonlyArray<string> =>
  state.type !== "histogram" ? [sample(name, labels, state.value)] : [
    ...state.buckets.filter(([limit]) => Number.isFinite(limit))
      .map(([limit, count]) => sample(`${name}_bucket`, { ...labels, le: String(limit) }, count)),
    sample(`${name}_bucket`, { ...labels, le: "+Inf" }, state.count),
    sample(`${name}_sum`, labels, state.sum),
    sample(`${name}_count`, labels, state.count)
  ]

export const text: Effect.Effect<string> = Effect.suspend(() => {
  // Creates the series, in case no service has been built yet.
  metrics()
  return Effect.map(Edition.allSeries, (all) => {
    const families = Map.groupBy(all.filter(({ name }) => name.startsWith("dlock_")), ({ name }) => name)
    const lines = [...families.values()].flat().flatMap((series) => {
      const { help, name, state } = series
      const header = families.get(name)?.[0] === series
        ? [`# HELP ${name} ${help}`, `# TYPE ${name} ${state.type}`]
        : []
      return [...header, ...samplesOf(series)]
    })
    return `${lines.join("\n")}\n`
  })
})
