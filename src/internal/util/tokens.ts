/** Secret names for attempts. A service recognizes its own tokens, however old they are. */

/** 122 random bits. */
export const makeSecret = (): string => globalThis.crypto.randomUUID()

export interface Tokens {
  readonly make: () => string
  /**
   * Whether the token came from this service. It distinguishes a late message from one that was never meant for this
   * service.
   */
  readonly isOwn: (token: string) => boolean
}

/** Creates tokens in the form of UUIDs. They start with the first 32 bits of the service's secret, and each has 90 random ones. */
export const make = (separator: "-" | "", secret: string): Tokens => {
  const prefix = secret.slice(0, 8)
  const withDashes = () => prefix + makeSecret().slice(8)
  return {
    make: separator === "-" ? withDashes : () => withDashes().replaceAll("-", ""),
    isOwn: (token) => token.startsWith(prefix)
  }
}

/**
 * For an inbox, and for the start of a service's tokens. Processes that are restored from one snapshot draw the same
 * random bits, but hardly at the same times.
 */
export const secretAt = (wallMillis: number, monotonicMillis: number): string => {
  const secret = makeSecret()
  const start = (parseInt(secret.slice(0, 8), 16) ^ wallMillis ^ monotonicMillis * 1e6) >>> 0
  return start.toString(16).padStart(8, "0") + secret.slice(8)
}
