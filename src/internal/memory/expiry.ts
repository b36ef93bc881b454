/** Stands in for the expiry of keys in Redis, without a timer. */

/**
 * Checks the two entries that were checked least recently, and removes them if they have ended. Run it once for each
 * new entry, so that old ones do not accumulate.
 */
export const forgetOldest = <A>(all: Map<string, A>, isExpired: (one: A) => boolean): void => {
  let remaining = 2
  for (const [name, one] of all) {
    all.delete(name)
    if (!isExpired(one)) all.set(name, one)
    if (--remaining === 0) return
  }
}
