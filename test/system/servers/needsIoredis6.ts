import type { Skippable } from "../../support/needs.js"

/** Skips the test under `IOREDIS=5`. */
export const needsIoredis6 = ({ skip }: Skippable, feature: string): void =>
  skip(process.env["IOREDIS"] === "5", `Needs ioredis 6, ${feature}`)
