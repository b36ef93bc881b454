/** Skips a test, with the reason, where it cannot run. */
import { execFileSync } from "node:child_process"
import { ensureRedisServer } from "./redisServer.js"

/** The part of a test's context that both versions of vitest have. */
export interface Skippable {
  readonly skip: (condition: boolean, reason: string) => void
}

export const needsLinux = ({ skip }: Skippable, feature: string): void =>
  skip(process.platform !== "linux", `Needs Linux, for ${feature}`)

export const needsRedis7 = ({ skip }: Skippable, feature: string): void =>
  skip(execFileSync(ensureRedisServer(), ["--version"]).includes(" v=6."), `Needs Redis 7, for ${feature}`)
