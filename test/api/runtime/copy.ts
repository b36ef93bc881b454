/** What a bundler such as that of Next.js puts into each of its bundles. */
export * as Effect from "effect/Effect"
export * as Fiber from "effect/Fiber"
export * as Layer from "effect/Layer"
export * as ManagedRuntime from "effect/ManagedRuntime"
export * as Metric from "effect/Metric"
export * as Schema from "effect/Schema"
export { Dlock, Ticket } from "../../../src/index.js"
