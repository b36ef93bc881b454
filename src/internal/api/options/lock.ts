/** Decodes the options of locks and semaphores. */
import * as Duration from "effect/Duration"
import type * as Lock from "../../../Lock.js"
import type { LeaseTerms } from "../../lease/leaseMachine.js"
import { fromDigits } from "../../util/text.js"
import { delayMillis, finiteMillis, millisOrInfinity, waitMillisOf } from "./durations.js"
import { flag, invalid, isWellFormed, show } from "./input.js"

const metadataLengthMax = 256

/** A renewal that replicas do not confirm in time must leave time for another. */
export const timeoutsPerTtl = 3

/** The limit of a read-write lock: a reader takes one permit, and a writer takes all. */
export const permitsMax = 2 ** 31

export const permits = (input: unknown): number => {
  const count = fromDigits(input)
  if (typeof count === "number" && Number.isInteger(count) && count >= 1 && count <= permitsMax) return count
  throw invalid("permits", `an integer from 1 to ${permitsMax}`, input)
}

export const checkReentrant = (input: unknown): void => {
  if (input !== "fail" && input !== "wait") throw invalid("reentrant", `"fail" or "wait"`, input)
}

/** The limits that the program has set, if any. */
export interface LockLimits {
  readonly waitMillis?: number | undefined
  readonly maxHoldMillis?: number | undefined
}

export interface Decoded {
  readonly terms: LeaseTerms
  /** 0 for no wait. */
  readonly waitMillis: number
  readonly failsReentrant: boolean
  /** Whether the program has set that limit, even to `Infinity`. */
  readonly hasWait: boolean
  readonly hasMaxHold: boolean
}

/** The options of a layer that its calls can override. */
export type LayerTerms =
  & Pick<LeaseTerms, "ttlMillis" | "delayMillis">
  & Partial<Pick<LeaseTerms, "metadata" | "awaitRelease">>

/** Decodes the options of one call. Replicas can take `confirmMillis` to confirm a grant. */
export const decode = (
  options: Lock.Options | undefined,
  layer: LayerTerms,
  confirmMillis = 0,
  limits?: LockLimits
): Decoded => {
  const {
    awaitRelease = layer.awaitRelease ?? true,
    lockDelay,
    maxHold,
    metadata = layer.metadata ?? "",
    reentrant = "fail",
    renew = true,
    ttl,
    wait
  } = options ?? {}
  if (!isWellFormed(metadata) || metadata.length > metadataLengthMax) {
    const expected = `a string of well-formed Unicode, at most ${metadataLengthMax} characters long`
    throw invalid("metadata", expected, metadata)
  }
  checkReentrant(reentrant)
  const ttlMillis = ttl === undefined ? layer.ttlMillis : finiteMillis("ttl", ttl)
  const lockDelayMillis = lockDelay === undefined ? layer.delayMillis : delayMillis(lockDelay)
  if (ttlMillis <= timeoutsPerTtl * confirmMillis) {
    throw invalid("ttl", `more than three times \`replicas.timeout\` (${show(Duration.millis(confirmMillis))})`, ttl)
  }
  const renews = flag("renew", renew)
  const waitMillis = wait === undefined ? limits?.waitMillis : waitMillisOf("wait", wait)
  // A lease without renewal has a limit already, its ttl.
  const defaultMaxHoldMillis = renews ? limits?.maxHoldMillis : undefined
  const maxHoldMillis = maxHold === undefined ? defaultMaxHoldMillis : millisOrInfinity("maxHold", maxHold)
  return {
    terms: {
      ttlMillis,
      delayMillis: lockDelayMillis,
      maxHoldMillis: maxHoldMillis ?? Infinity,
      renew: renews,
      awaitRelease: flag("awaitRelease", awaitRelease),
      metadata,
      onHolder: undefined
    },
    waitMillis: waitMillis ?? Infinity,
    failsReentrant: reentrant === "fail",
    hasWait: waitMillis !== undefined,
    hasMaxHold: maxHoldMillis !== undefined
  }
}
