/** Reads a lock in parts (R22, short scripts), while holders and waiters come and go between them. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import type { Inspection } from "../../port/store.js"
import { heldMillis } from "../../port/store.js"
import * as Lua from "../lua/generated.js"
import type { Sender } from "../sending/sender.js"

const partSize = 50

/**
 * Holders are ordered by the end of their leases, so each grant and each renewal adds to what is left to read. If the
 * parts that a quiet lock would need are not enough, at most as many of this size follow.
 */
const catchUpSize = 500

interface Part extends Lua.Seen {
  readonly serverMillis: number
}

export const inspect = (
  sender: Pick<Sender, "send">,
  keys: Lua.LockKeys,
  isBrief: boolean
): Effect.Effect<Inspection, BackendError> => {
  const readPart = (from: string, count: number): Effect.Effect<Part, BackendError> =>
    sender.send({
      script: Lua.inspect,
      input: () => ({ keys, from, count, isBrief }),
      read: (seen, serverMillis) => Effect.succeed({ ...seen, serverMillis })
    })
  return Effect.gen(function*() {
    let part = yield* readPart("", partSize)
    const parts = Arr.of(part)
    const partsIfQuiet = 1 + Math.floor((part.leases + part.queued) / partSize)
    while (part.next !== "" && parts.length < 2 * partsIfQuiet) {
      part = yield* readPart(part.next, parts.length < partsIfQuiet ? partSize : catchUpSize)
      parts.push(part)
    }
    return joinParts(parts, isBrief)
  })
}

/** Describes the lock as it was at the first part, as far as later parts can tell. */
const joinParts = (parts: Arr.NonEmptyReadonlyArray<Part>, isBrief: boolean): Inspection => {
  const [{ lastFence, limit, queued }] = parts
  // A holder that was renewed between two parts is in both.
  const byFence = new Map(parts.flatMap(holdersIn).map((holder) => [holder.fence, holder]))
  const holders = [...byFence.values()].filter(({ fence }) => fence <= lastFence)
  const leftUnchecked = isBrief ? 0 : Math.max(0, queued - sumOf(parts, ({ checked }) => checked))
  return {
    limit,
    // If no part can tell, nothing has removed the expired leases, so the lock is quiet and its holders add up.
    used: parts.find(({ used }) => used >= 0)?.used ?? sumOf(holders, ({ permits }) => permits),
    waiting: sumOf(parts, ({ waiting }) => waiting) + leftUnchecked,
    lastFence,
    holders
  }
}

const holdersIn = ({ holders, serverMillis }: Part): Inspection["holders"] =>
  holders.map(({ delayMillis, fence, isReserved, limit, metadata, permits, remainingMillis }) => ({
    fence,
    permits,
    limit,
    heldMillis: heldMillis(fence, serverMillis),
    remainingMillis,
    delayMillis,
    isReserved: isReserved === 1,
    metadata
  }))

const sumOf = <A>(items: ReadonlyArray<A>, numberOf: (item: A) => number): number =>
  items.reduce((sum, item) => sum + numberOf(item), 0)
