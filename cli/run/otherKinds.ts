/** Warns about a key that is in use as several kinds of lock, because those do not exclude each other. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import { escaped } from "../../src/internal/util/listed.js"
import type { Kind } from "../../src/Operations.js"
import { lockKinds } from "../shared/flags.js"

const names: Record<Kind, string> = {
  lock: "a plain lock",
  semaphore: "a semaphore (--permits)",
  readWriteLock: "a read-write lock (--read, --write)"
}

/** Call it after the grant, so that of two commands that start together, at least one sees the other. */
export const warnOfOtherKinds = (key: string, own: Kind): Effect.Effect<void, never, Dlock.Dlock> =>
  Effect.forEach(
    lockKinds.filter((kind) => kind !== own),
    (kind) =>
      Effect.flatMap(Dlock.inspect(key, kind), ({ holders, waiting }) =>
        holders.length + waiting === 0 ? Effect.void : Console.error(
          `dlock: warning: "${escaped(key)}" is also in use as ${names[kind]}, which does not exclude ${names[own]}. ` +
            "Use the same kind wherever you use this key."
        )),
    { concurrency: "unbounded", discard: true }
  ).pipe(
    // This is only advice, so it must not fail the command or hold it up. Renewals report trouble with Redis.
    Effect.timeout("1 second"),
    Effect.ignore
  )
