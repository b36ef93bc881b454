/** The records of cron jobs in memory. This does what `advance.lua` does, on a clock that never goes back. */
import type { CronAnswer, CronOffer } from "../port/cronRecord.js"
import { aheadMillisMax, further, textOf } from "../port/cronRecord.js"
import { forgetOldest } from "./expiry.js"

export const advance = (
  records: Map<string, CronOffer>,
  now: number,
  key: string,
  offer: CronOffer | undefined
): CronAnswer => {
  const isExpired = ({ expiresAt }: CronOffer) => expiresAt < now
  forgetOldest(records, isExpired)
  const found = records.get(key)
  const stored = found === undefined || isExpired(found) ? undefined : found.record
  if (offer === undefined || offer.record.tick > now + aheadMillisMax) return { now, record: stored, isOffered: false }
  const record = further(stored, offer.record)
  if (record !== stored) records.set(key, offer)
  return { now, record, isOffered: record !== undefined && textOf(record) === textOf(offer.record) }
}
