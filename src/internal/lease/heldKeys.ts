/**
 * The keys of all held leases of this process, whichever service has them. Only a call for one of these can be
 * re-entrant, so all others skip that search.
 */
import type { Target } from "../port/store.js"

const leasesByKey = new Map<string, number>()

/** `change` is 1 when a lease is granted, and -1 when it ends. */
export const countHeld = (targets: ReadonlyArray<Target>, change: number): void => {
  for (const { key } of targets) {
    const leases = (leasesByKey.get(key) ?? 0) + change
    if (leases === 0) leasesByKey.delete(key)
    else leasesByKey.set(key, leases)
  }
}

export const isHeldInProcess = ({ key }: Target): boolean => leasesByKey.has(key)
