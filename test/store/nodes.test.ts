/** The store of one server of a cluster, when that server sends a command elsewhere. */
import * as Edition from "#edition"
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { BackendError } from "../../src/DlockError.js"
import { currentFiber } from "../../src/internal/helpers.js"
import { layerClosed } from "../../src/internal/redis/connection/failure.js"
import type { Link } from "../../src/internal/redis/connection/link.js"
import * as RedisStore from "../../src/internal/redis/redisStore.js"
import { Confirmer } from "../../src/internal/redis/replicas.js"
import type { Runner } from "../../src/internal/redis/runner.js"
import { makeUnanswered } from "../../src/internal/redis/unanswered.js"

const redirected = Effect.fail(
  new BackendError({ operation: "test", reason: "Refused", outcome: "NotApplied", cause: new Error("ASK 1 host:1") })
)

it.effect("A server forgets the token of an acquire that it has redirected, because the leave goes elsewhere too", () =>
  Effect.gen(function*() {
    let isWanted: (() => boolean) | undefined
    const used: Pick<Runner, "run" | "synchronized"> = {
      synchronized: () => true,
      run: (_script, _input, _read, options) => {
        isWanted = options?.isWanted
        return redirected
      }
    }
    const epoch = () => 0
    // SAFETY: this acquire uses no other members.
    const [common, runner] = [{ commandTimeout: Duration.zero, subscriber: {} } as RedisStore.Common, used as Runner]
    const unanswered = makeUnanswered(epoch, () => 0, 0)
    const store = RedisStore.makeWith(common, { epoch, runner, unanswered, tag: () => "tag" })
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
    yield* Effect.flip(store.acquire({ ...terms, claims, token: "A" }))
    assert.isFalse(isWanted?.())
  }))

/** Confirms three keys at once, on a link that has these answers. */
const confirmedBy = (...answers: Array<Effect.Effect<number, BackendError>>) =>
  Effect.gen(function*() {
    const used = { epoch: () => 0, server: () => ({ runId: "run" }), exchange: () => answers.shift() }
    // SAFETY: the confirmer uses no other members here.
    const link = used as unknown as Link
    const confirmer = new Confirmer({ count: 1, timeoutMillis: 1 }, link, link, Edition.starter(yield* currentFiber))
    return yield* Effect.forEach(["a", "b", "c"], (key) => Effect.isSuccess(confirmer.confirm("acquire", key)), {
      concurrency: 3
    })
  })

it.effect("R49: If a shared confirmation writes a key in a moving slot, the next one confirms the other keys", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* confirmedBy(redirected, Effect.succeed(1)), [false, true, true])
  }))

it.effect("R49: Any other failure of a shared confirmation counts for all keys", () =>
  Effect.gen(function*() {
    const closed = Effect.fail(new BackendError({ operation: "test", ...layerClosed }))
    assert.deepStrictEqual(yield* confirmedBy(closed, Effect.succeed(1)), [false, false, false])
  }))
