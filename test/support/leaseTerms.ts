import type { LeaseTerms } from "../../src/internal/lease/leaseMachine.js"

/** The terms of an ordinary lease, with these changes. */
export const leaseTerms = (terms: Partial<LeaseTerms> & Pick<LeaseTerms, "ttlMillis">): LeaseTerms => ({
  delayMillis: 0,
  renew: true,
  maxHoldMillis: Infinity,
  awaitRelease: true,
  metadata: "",
  onHolder: undefined,
  ...terms
})
