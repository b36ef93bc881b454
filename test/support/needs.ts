/** Skips a test, with the reason, where it cannot run. */

/** The part of a test's context that both versions of vitest have. */
export interface Skippable {
  readonly skip: (condition: boolean, reason: string) => void
}

export const needsLinux = ({ skip }: Skippable, feature: string): void =>
  skip(process.platform !== "linux", `Needs Linux, for ${feature}`)
