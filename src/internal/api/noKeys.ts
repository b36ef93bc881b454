/** The lock of an empty list of keys. It has no lease, so it needs no store and is never lost. */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import type * as Lock from "../../Lock.js"
import { finiteMillis } from "./options/durations.js"

export const withoutKeys = (ttlMillis: number): Lock.MultiLock => ({
  keys: [],
  fencingTokens: new Map(),
  // As for a lease that was just renewed. Programs use this as a timeout, and so does `close()` for a forgotten handle.
  remaining: Effect.succeed(Duration.millis(ttlMillis)),
  extend: (ttl) => Effect.sync(() => void (ttl === undefined || finiteMillis("ttl", ttl))),
  release: Effect.void,
  check: Effect.void,
  // Unlike `Effect.never`, this sets no timer.
  lost: Edition.callback(() => {}),
  guard: identity
})
