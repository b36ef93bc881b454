/** The records of cron jobs in memory. This does what `advance.lua` does, on a clock that never goes back. */
import type { CronAnswer, CronOffer } from "../port/cronRecord.js"
import { aheadMillisMax, further, laterPause, textOf } from "../port/cronRecord.js"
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
  const stored = found === undefined || isExpired(found) ? undefined : found
  if (offer === undefined || offer.record.tick > now + aheadMillisMax) {
    return { now, record: stored?.record, isOffered: false, pause: stored?.pause }
  }
  const record = further(stored?.record, offer.record) ?? offer.record
  const pause = laterPause(stored?.pause, offer.pause)
  if (record !== stored?.record || pause !== stored.pause) {
    records.set(key, { record, pause, expiresAt: Math.max(offer.expiresAt, pause?.until ?? 0) })
  }
  return { now, record, isOffered: textOf(record) === textOf(offer.record), pause }
}
