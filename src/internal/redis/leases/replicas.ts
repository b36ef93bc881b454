/** Makes a lease count only when replicas have it too (R49, replica confirmation), for the option `replicas`. */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { stacklessError } from "../../port/errors.js"
import type { Answer, Failed, LeaveItem, Left, Store, Target } from "../../port/store.js"
import type { Stores } from "../../port/stores.js"
import { detached } from "../../runtime/background.js"
import { currentFiber } from "../../runtime/fibers.js"
import { sendPlain } from "../connection/call.js"
import { isRedirection } from "../connection/classify.js"
import * as Link from "../connection/link.js"
import type { Connection } from "../driver/driver.js"

/** How many replicas must confirm a lease before it counts, and how long they may take. */
export interface Replicas {
  readonly count: number
  readonly timeoutMillis: number
}

/**
 * A write for `WAIT` to wait on. It leaves no data, and Redis accepts it even when out of memory, because it begins
 * with a delete (R8, failure isolation).
 */
const dummyWrite =
  `redis.call("DEL", KEYS[1]) redis.call("HSET", KEYS[1], "", "") redis.call("DEL", KEYS[1]) return ARGV[1]`

/** A caller that waits until replicas have confirmed an answer. */
interface Unconfirmed {
  readonly operation: string
  readonly key: string
  /** Identifies the server that sent the answer. */
  readonly runId: string | undefined
  readonly settle: (verdict: Effect.Effect<void, BackendError>) => void
}

const needsIoredis = "effect-dlock: option `replicas` needs an ioredis connection, such as one from `RedisLayer.layer`"

/**
 * Uses `WAIT` to confirm that replicas have received the writes that the primary has acknowledged (R49, replica
 * confirmation).
 *
 * Only one `WAIT` runs at a time, on a separate connection, because it blocks its connection. Replication is a single
 * stream, so one `WAIT` covers every reply that arrived before it was sent. Later replies share the next one.
 *
 * `WAIT` covers the last write of its own connection, and succeeds at once if there was none. So a dummy write goes
 * ahead of it. The result counts only if both replies arrive on the connection that sent them, and from the server
 * whose writes are being confirmed.
 */
export class Confirmer {
  private waiting: Array<Unconfirmed> = []
  private isRunning = false
  /** The epochs of both connections when the last `WAIT` was sent. */
  private epochs: { readonly commands: number; readonly own: number }

  constructor(
    readonly replicas: Replicas,
    readonly commands: Link.Link,
    readonly link: Link.Link,
    readonly start: Edition.Start<never>
  ) {
    this.epochs = { commands: commands.epoch(), own: link.epoch() }
  }

  static make(options: {
    readonly replicas: Replicas
    readonly connection: Connection
    /** The link that receives the answers to confirm. */
    readonly commands: Link.Link
    readonly probeKey: () => string
    readonly commandTimeout: Duration.Duration
  }): Effect.Effect<Confirmer, never, Scope.Scope> {
    return Effect.gen(function*() {
      const { commands, commandTimeout, connection, probeKey, replicas } = options
      const open = connection.openAnother?.("replicas") ?? Effect.die(new TypeError(needsIoredis))
      const own = yield* Effect.orDie(open)
      const link = yield* Link.make(own, Duration.sum(commandTimeout, Duration.millis(replicas.timeoutMillis)), {
        purpose: "replicas",
        probeKey,
        onServer: () => {},
        blocksMillis: replicas.timeoutMillis
      })
      const fiber = yield* currentFiber
      const start = Edition.starter<never>(fiber)
      // The loop runs for as long as any caller waits, so it must not inherit the async context of the first.
      return new Confirmer(replicas, commands, link, (effect) => detached(() => start(effect)))
    })
  }

  /**
   * Must run after the answer has arrived. Fails if too few replicas confirm it. `key` must be on the same server, and
   * the ACL that allows the confirmed command must allow writing it.
   */
  confirm(operation: string, key: string): Effect.Effect<void, BackendError> {
    return Edition.callback((settle) => {
      this.waiting.push({ operation, key, runId: this.commands.server()?.runId, settle })
      if (this.isRunning) return
      this.isRunning = true
      // One reply can answer many callers. The others are resumed first, so that they share the `WAIT`.
      this.start(Effect.map(Effect.yieldNow, () => this.confirmNext()))
    })
  }

  private confirmNext(): void {
    const all = this.waiting
    const [first] = all
    this.isRunning = first !== undefined
    if (first === undefined) return
    this.waiting = []
    this.start(Effect.map(Effect.result(this.sendWait(first.key)), (answer) => {
      if (all.some(({ runId }) => runId !== undefined && runId !== this.link.server()?.runId)) {
        this.link.leaveServer(stacklessError(primaryChanged))
      }
      // In a cluster, the slot of the key that was written may be moving. That says nothing about the other keys.
      const isMoving = Result.isFailure(answer) && isRedirection(answer.failure)
      const isAnswered = ({ key }: Unconfirmed): boolean => !isMoving || key === first.key
      this.waiting = [...all.filter((one) => !isAnswered(one)), ...this.waiting]
      this.confirmNext()
      for (const one of all.filter(isAnswered)) one.settle(this.resultFor(one, answer))
    }))
  }

  /**
   * Returns how many replicas have all earlier writes. The `WAIT` is never resent, because a copy may reach another
   * server.
   */
  private sendWait(key: string): Effect.Effect<number, BackendError> {
    const { count, timeoutMillis } = this.replicas
    let sentIn: number | undefined
    this.leaveIfStale()
    return sendPlain(this.link, "confirm", {
      isTagged: true,
      isWanted: () => sentIn === undefined,
      send: (client, tag): Promise<unknown> => {
        sentIn = this.link.epoch()
        const written = client.eval(dummyWrite, 1, key, tag)
        // R52 (tagged replies): the script returns the tag, and nothing can come between its reply and that of `WAIT`.
        return Promise.all([written, client.call("wait", count, Math.ceil(timeoutMillis))]).catch(
          // After a rejection, the link would resend both commands (R40, primaries only).
          (error) => this.link.isRefusedBy(error) ? [tag] : Promise.reject(error)
        )
      },
      read: (confirmed) =>
        confirmed !== undefined && sentIn === this.link.epoch()
          ? Effect.succeed(Number(confirmed))
          : Effect.fail(unconfirmed("confirm", stacklessError(primaryChanged)))
    })
  }

  /**
   * Leaves the server if the command connection was lost since the last `WAIT`, and this connection was not. This one
   * may be dead as well, or lead to the previous primary.
   */
  private leaveIfStale(): void {
    const [commands, own] = [this.commands.epoch(), this.link.epoch()]
    if (commands !== this.epochs.commands && own === this.epochs.own) this.link.leaveServer(stacklessError(stale))
    this.epochs = { commands, own }
  }

  private resultFor(
    { operation, runId }: Unconfirmed,
    answer: Result.Result<number, BackendError>
  ): Effect.Effect<void, BackendError> {
    const { count, timeoutMillis } = this.replicas
    if (Result.isFailure(answer)) return Effect.fail(unconfirmed(operation, answer.failure.cause))
    if (runId === undefined) return Effect.fail(unconfirmed(operation, stacklessError(noIdentity)))
    if (runId !== this.link.server()?.runId) return Effect.fail(unconfirmed(operation, stacklessError(primaryChanged)))
    return answer.success >= count
      ? Effect.void
      : Effect.fail(unconfirmed(
        operation,
        stacklessError(
          `${answer.success} of ${count} confirmed within \`replicas.timeout\` (${
            Duration.format(Duration.millis(timeoutMillis))
          })`
        )
      ))
  }
}

const stale = "the command connection was lost, so this one may be dead too"
const noIdentity = "the primary does not report its identity. Grant `info`"
const primaryChanged = "another server became the primary meanwhile"

/** The primary has run the command, whether or not its replicas have received it. */
const unconfirmed = (operation: string, cause: unknown): BackendError =>
  new BackendError({ operation, reason: "Unconfirmed", outcome: "Unknown", cause })

/**
 * A store that answers "held" only when replicas have the lease too (R49, replica confirmation). If they do not confirm
 * it, the primary has still carried out the command, so the outcome of the call is unknown:
 *
 * - `acquire`: the token holds the lock, and must leave. This includes a token that has adopted a ticket. The ticket is
 *   used up.
 * - `refresh` and `withdraw`: a holder relies on its last confirmed end. A waiter that was granted the lock leaves.
 * - `lower`: the holder has fewer permits, and others may have entered. The call can be repeated.
 * - `leave` with a reservation: it fails, and is repeated until replicas have it, because a ticket must stay valid.
 * - Other calls of `leave`, and `revoke`, need no confirmation. After a failover the leave is repeated, or the lease
 *   ends by itself.
 * - `advance` with an offer: the primary has the record. The call is repeated until replicas have it too. The caller
 *   of `pause` or `resume` gets the error.
 * - `raiseFence`: only a quorum sends it, and its servers have no replicas.
 *
 * `keyOf` returns a further key in the slot of a target. Flights need no confirmation, because a job that runs twice
 * only wastes work.
 */
export const make = (
  stores: Stores,
  confirmer: Pick<Confirmer, "confirm">,
  keyOf: (target: Target) => string
): Stores => {
  const acquire: Store["acquire"] = (request) =>
    Effect.tap(stores.acquire(request), ({ answer }) =>
      answer._tag === "Granted"
        ? confirmer.confirm("acquire", keyOf(defined(request.claims[0], "a request has a claim")))
        : Effect.void)

  /** Replaces the answers "held" by failures if replicas do not confirm them. */
  const confirmed = <A extends Answer>(
    operation: string,
    target: Target,
    answers: ReadonlyArray<A>
  ): Effect.Effect<ReadonlyArray<Answer>> =>
    answers.some(({ _tag }) => _tag === "Held")
      ? Effect.match(confirmer.confirm(operation, keyOf(target)), {
        onSuccess: () => answers,
        onFailure: (error) => answers.map((one) => one._tag === "Held" ? { _tag: "Failed", error } : one)
      })
      : Effect.succeed(answers)

  const confirming = (operation: string, send: Store["refresh"]): Store["refresh"] => (options) =>
    Effect.flatMap(send(options), (answers) => {
      const [item] = options.items
      // Frozen replicas must not cost a waiter its place, or delay the report of a lost lease.
      options.onEarly?.(answers.map((one) => one._tag === "Held" ? undefined : one))
      return item === undefined ? Effect.succeed(answers) : confirmed(operation, item.target, answers)
    })

  const refresh = confirming("refresh", stores.refresh)
  const withdraw = stores.withdraw && confirming("withdraw", stores.withdraw)

  const leave: Store["leave"] = (items) =>
    Effect.flatMap(stores.leave(items), (answers) => {
      const isReserved = (item: LeaveItem | undefined, answer: Left | Failed | undefined): boolean =>
        (item?.reserveMillis ?? 0) > 0 && answer?._tag === "Left" && answer.was !== "Absent"
      const reserved = items.find((item, i) => isReserved(item, answers[i]))
      if (reserved === undefined) return Effect.succeed(answers)
      return Effect.match(confirmer.confirm("leave", keyOf(reserved.target)), {
        onSuccess: () => answers,
        onFailure: (error) =>
          answers.map((one, i) => isReserved(items[i], one) ? { _tag: "Failed" as const, error } : one)
      })
    })

  const lower: Store["lower"] = (target, token, permits) =>
    Effect.flatMap(
      stores.lower(target, token, permits),
      (answer) =>
        Effect.map(confirmed("lower", target, [answer]), ([verdict]) => defined(verdict, "each answer has a verdict"))
    )

  const advance: Store["advance"] = (key, offer) =>
    Effect.tap(
      stores.advance(key, offer),
      ({ isOffered }) =>
        isOffered || offer?.pause ? confirmer.confirm("advance", keyOf({ kind: "lock", key })) : Effect.void
    )

  return { ...stores, confirms: true, acquire, refresh, withdraw, leave, lower, advance }
}
