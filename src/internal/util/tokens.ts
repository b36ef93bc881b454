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

/** Creates tokens in the form of UUIDs. Those of a service start with the same 32 random bits, and each has 90 more. */
export const make = (separator: "-" | ""): Tokens => {
  const prefix = makeSecret().slice(0, 8)
  const withDashes = () => prefix + makeSecret().slice(8)
  return {
    make: separator === "-" ? withDashes : () => withDashes().replaceAll("-", ""),
    isOwn: (token) => token.startsWith(prefix)
  }
}
