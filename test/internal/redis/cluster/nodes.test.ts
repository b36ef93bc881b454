/** The store of one server of a cluster, when that server sends a command elsewhere. */
import * as Edition from "#edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Call } from "../../../../src/internal/redis/connection/call.js"
import type { Failure } from "../../../../src/internal/redis/connection/classify.js"
import { layerClosed } from "../../../../src/internal/redis/connection/failures.js"
import type { Link } from "../../../../src/internal/redis/connection/link.js"
import { Confirmer } from "../../../../src/internal/redis/leases/replicas.js"
import { currentFiber } from "../../../../src/internal/runtime/fibers.js"
import { playStore } from "../playedLink.js"

const redirected: Failure = { reason: "Refused", outcome: "NotApplied", cause: new Error("ASK 1 host:1") }

it.effect.each([["NotApplied", 0], ["Unknown", 6_001]] as const)(
  "R15: A redirected acquire needs a tombstone only if it may have run: %s",
  ([outcome, until]) =>
    Effect.gen(function*() {
      const { command, state, store, unanswered } = playStore()
      const claims = [{ kind: "lock", key: "k", permits: 1, limit: 1 }] as const
      const terms = {
        ttlMillis: 1,
        livenessMillis: 1,
        isWanted: () => true,
        delayMillis: 0,
        wait: false,
        subscribed: true,
        metadata: ""
      }
      const acquired = yield* Effect.forkChild(Effect.flip(store.acquire({ ...terms, claims, token: "A" })))
      const { call } = yield* command(0)
      call.onFailure({ ...redirected, outcome })
      yield* Fiber.join(acquired)
      state.epoch++
      assert.strictEqual(unanswered.tombstoneUntil("A"), until)
    })
)

/** Confirms three keys at once, on a link that fails the first confirmation. */
const confirmedAfter = (failure: Failure) =>
  Effect.gen(function*() {
    let calls = 0
    const answer = () => Promise.resolve()
    const send = (call: Call): void => {
      if (++calls === 1) return call.onFailure(failure)
      void call.encode(0).send(Object({ eval: answer, call: answer }), "tag")
      call.onReply(1, 0)
    }
    const used = { epoch: () => 0, server: () => ({ runId: "run" }), send }
    // SAFETY: the confirmer uses no other members here.
    const link = used as unknown as Link
    const confirmer = new Confirmer({ count: 1, timeoutMillis: 1 }, link, link, Edition.starter(yield* currentFiber))
    return yield* Effect.forEach(["a", "b", "c"], (key) => Effect.isSuccess(confirmer.confirm("acquire", key)), {
      concurrency: 3
    })
  })

it.effect("R49: If a shared confirmation writes a key in a moving slot, the next one confirms the other keys", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* confirmedAfter(redirected), [false, true, true])
  }))

it.effect("R49: Any other failure of a shared confirmation counts for all keys", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* confirmedAfter(layerClosed), [false, false, false])
  }))
