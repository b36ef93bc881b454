/** Gives a call its record of leftover work, if its layer has `waitUntil` (R82, leftover work). */
import type * as Edition from "#edition"
import type { LeaseRequest } from "../lease/leaseEngine.js"
import type { Platform } from "../runtime/leftovers.js"
import { Leftovers } from "../runtime/leftovers.js"
import { jobOf } from "./holds/sharedJob.js"

export const leftoversOf = (fiber: Edition.AnyFiber, platform: Platform | undefined): Leftovers | undefined =>
  platform && new Leftovers(platform, jobOf(fiber))

/** Each attempt of the request then adds its background releases to the leftovers. */
export const withLeftovers = <Request extends LeaseRequest<unknown>>(
  request: Request,
  leftovers: Leftovers | undefined
): Request => leftovers === undefined ? request : { ...request, terms: { ...request.terms, leftovers } }
