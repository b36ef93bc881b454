import type { DlockPromise } from "effect-dlock"
import { AsyncLocalStorage } from "node:async_hooks"
import { once } from "node:events"
import { setTimeout } from "node:timers/promises"

/** A BullMQ `Worker` with `autorun: false` fits. */
interface Consumer {
  /** Stays pending while it consumes. */
  readonly run: () => Promise<void>
  /** Resolves when the work in progress has ended. */
  readonly close: () => Promise<void>
}

/** Leaves the async context of the caller, whose span would otherwise be the parent of all the consumer's work. */
const detached = AsyncLocalStorage.snapshot()

/** Runs a consumer in one process at a time. Await `stop()` before `locks.close()`. */
export const lead = (locks: DlockPromise.Instance, key: string, makeConsumer: () => Consumer, closeMillis = 30_000) => {
  // A consumer cannot close while a job hangs or its broker is down, so it gets a deadline.
  const close = async (consumer: Consumer) => {
    const late = setTimeout(closeMillis, "late", { ref: false })
    if (await Promise.race([consumer.close(), late]) === "late") throw new Error(`Still busy after ${closeMillis} ms`)
  }

  const term = async ({ signal }: DlockPromise.LockContext) => {
    signal.throwIfAborted()
    const consumer = makeConsumer()
    try {
      await Promise.race([consumer.run(), once(signal, "abort")]) // the key waits for this function
      // If the job simply returned, this process would stay leader without consuming.
      if (!signal.aborted) throw new Error("The consumer has stopped by itself")
    } finally {
      await close(consumer).catch((error: unknown) => console.error(`The consumer of "${key}" did not close`, error))
    }
  }

  return detached(() => locks.leader(key, term))
}
