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

const digits = new TextEncoder().encode("0123456789abcdef")

/**
 * Creates tokens in the form of UUIDs. Those of a service start with the same 32 random bits, and each has 88 more.
 * `randomUUID` joins twenty strings, which would take a twentieth of the time of a lock.
 */
export const make = (dash: "-" | ""): Tokens => {
  const mark = makeSecret().slice(0, 8)
  const form = Array.from([mark, "xxxx", "4xxx", "8xxx", "xxxxxxxxxxxx"].join(dash))
  const codes = form.map((character) => character.charCodeAt(0))
  const places = form.flatMap((character, place) => character === "x" ? [place] : [])
  const random = new Uint8Array(256 * places.length / 2)
  let used = random.length
  return {
    make: () => {
      if (used === random.length) {
        globalThis.crypto.getRandomValues(random)
        used = 0
      }
      for (let i = 0; i < places.length; i += 2) {
        const byte = random[used++]!
        codes[places[i]!] = digits[byte >> 4]!
        codes[places[i + 1]!] = digits[byte & 15]!
      }
      return String.fromCharCode(...codes)
    },
    isOwn: (token) => token.startsWith(mark)
  }
}
