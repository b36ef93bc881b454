export * from "effect3/Cron"
export { unsafeParse as parseUnsafe } from "effect3/Cron"
