/**
 * Adapts the service `Redis` of `effect/persistence/Redis`, which Effect provides for node-redis, Bun and Deno. The
 * service does not report what happens to its connections, so the adapter finds out:
 *
 * - If a command fails without an answer from the server, its connection was lost. The library asks until the server
 *   answers again, and then asks which server it is (R40, R41).
 * - If a connection is dead, the library reserves another one.
 * - The process sends a message to itself to check that messages arrive.
 */
import * as Edition from "#edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { currentFiber } from "../../helpers.js"
import { said } from "../../port/errors.js"
import * as Failures from "../connection/failure.js"
import type { Connection } from "./driver.js"
import { Adapter } from "./driver.js"
import { pauseBefore } from "./opening.js"
import type { EffectRedis } from "./otherClients.js"

/** Returns the error of the underlying client, which the service wraps. */
const unwrap = (error: unknown): Error => {
  const cause = typeof error === "object" && error !== null && "cause" in error ? error.cause : error
  return cause instanceof Error ? cause : new Error(String(cause))
}

/** How long the server may take to answer before the next attempt. */
const answersWithin = "2 seconds"

const unanswered = said(`it did not answer within ${answersWithin}`)

class Commands extends Adapter {
  readonly options = {}
  status = "ready"
  stream = this.newSocket()
  /** The service, or a connection that it has reserved because its own connection was dead. */
  private sender: Pick<EffectRedis, "send">
  private reserved: Scope.Closeable | undefined

  constructor(
    readonly service: EffectRedis,
    readonly start: Edition.Start<never>,
    readonly random: () => number
  ) {
    super()
    this.sender = service
  }

  protected send(command: string, args: ReadonlyArray<string>): Promise<unknown> {
    const { stream } = this
    return this.untilAbandoned(
      new Promise((resolve, reject) => {
        this.start(Effect.match(this.sender.send(command, ...args), {
          onSuccess: resolve,
          onFailure: (failure) => {
            const error = unwrap(failure)
            if (stream === this.stream && !Failures.isRefusal(error)) this.lose(error, this.reserved !== undefined)
            reject(error)
          }
        }))
      })
    )
  }

  protected replace(why: Error | undefined): void {
    this.lose(why, true)
  }

  /** The service replaces a lost connection by itself, but not a dead or a reserved one. */
  private lose(error: Error | undefined, reserves: boolean): void {
    if (this.status !== "ready") return
    this.status = "reconnecting"
    this.leave()
    this.reportAway(error, reserves)
    this.start(this.untilBack(1, reserves))
  }

  private reportAway(error: Error | undefined, isDead: boolean): void {
    if (error !== undefined) this.emit("error", error)
    this.emit("close")
    if (isDead) this.abandon(error)
  }

  /** Returns the reserved connection to the service. */
  private leave(): void {
    const { reserved } = this
    this.sender = this.service
    this.reserved = undefined
    if (reserved !== undefined) this.start(Scope.close(reserved, Exit.void))
  }

  protected override detach(): void {
    this.leave()
  }

  private readonly reserve = Effect.suspend(() =>
    Effect.flatMap(Scope.make(), (scope) =>
      Scope.provide(this.service.reserve, scope).pipe(
        Effect.tap((connection) => connection.send("PING")),
        Effect.tap((connection) =>
          Effect.sync(() => {
            this.sender = connection
            this.reserved = scope
            // The last layer closed meanwhile.
            if (!this.hasHandlers()) this.leave()
          })
        ),
        Effect.onExit((exit) => Exit.isFailure(exit) ? Scope.close(scope, exit) : Effect.void)
      ))
  )

  /** Asks until the server answers, or until no layer uses the service any more. */
  private untilBack(attempt: number, reserves: boolean): Effect.Effect<void> {
    const back = Effect.sync(() => {
      this.status = "ready"
      this.stream = this.newSocket()
      this.emit("connect")
      this.emit("ready")
    })
    const ask: Effect.Effect<unknown, unknown> = reserves ? this.reserve : this.service.send("PING")
    return Effect.timeoutOrElse(ask, { duration: answersWithin, orElse: () => Effect.fail(unanswered) }).pipe(
      Effect.matchEffect({
        onSuccess: () => back,
        onFailure: (failure) => {
          const error = unwrap(failure)
          if (Failures.isRefusal(error) || !this.hasHandlers()) return back
          const isDead = reserves || failure === unanswered
          this.reportAway(error, isDead)
          return this.untilBack(attempt + 1, isDead)
        }
      }),
      Effect.delay(Duration.millis(pauseBefore(attempt, this.random())))
    )
  }

  connect(): Promise<unknown> {
    return Promise.resolve()
  }

  /** The service subscribes on connections of its own: see `Messages`. */
  subscribe(): Promise<unknown> {
    return Promise.reject(new Error("it cannot subscribe"))
  }

  unsubscribe(): Promise<unknown> {
    return Promise.resolve()
  }
}

/**
 * The start of a message that the process sends to itself to check its subscription. The inbox reads it as a message
 * without events.
 */
const echo = `{"v":1,"events":[],"echo":`

interface Subscription {
  /** Reads the messages until it is interrupted. */
  fiber: Edition.AnyFiber | undefined
}

class MessageClient extends Adapter {
  readonly options = {}
  status = "ready"
  stream = this.newSocket()
  private channel = ""
  private echoes = 0
  private readonly awaited = new Map<string, () => void>()
  private subscription: Subscription | undefined

  constructor(readonly service: EffectRedis, readonly start: Edition.Start<never>) {
    super()
  }

  /** Ends the subscription. The library then subscribes again. */
  protected replace(error: Error | undefined): void {
    this.close()
    this.status = "reconnecting"
    if (error !== undefined) this.emit("error", error)
    this.emit("close")
    this.start(Effect.andThen(
      Effect.yieldNow,
      Effect.sync(() => {
        this.status = "ready"
        this.stream = this.newSocket()
        this.emit("connect")
        this.emit("ready")
      })
    ))
  }

  close(): void {
    const { subscription } = this
    this.subscription = undefined
    this.awaited.clear()
    this.abandon(undefined)
    if (subscription?.fiber !== undefined) Edition.interrupt(subscription.fiber)
  }

  subscribe(channel: string): Promise<unknown> {
    this.close()
    this.channel = channel
    const subscription: Subscription = this.subscription = { fiber: undefined }
    return new Promise((resolve, reject) => {
      let isSubscribed = false
      const succeed = () => {
        isSubscribed = true
        resolve("OK")
      }
      const listen = Effect.flatMap(this.service.subscribe(channel), (messages) => {
        // The service returns a queue even if the subscription was refused. The next step then fails at once.
        queueMicrotask(succeed)
        return Effect.forever(Effect.map(Queue.take(messages), ({ message }) => this.hear(message)))
      })
      subscription.fiber = this.start(Effect.match(Effect.scoped(listen), {
        onSuccess: () => {},
        onFailure: (failure) => {
          const error = unwrap(failure)
          if (!isSubscribed) reject(error)
          else if (this.subscription === subscription) this.replace(error)
        }
      }))
    })
  }

  private hear(message: string): void {
    if (!message.startsWith(echo)) return this.emit("message", this.channel, message)
    this.awaited.get(message)?.()
    this.awaited.delete(message)
  }

  /** Resolves when the process has received its own message, and so all messages before it. */
  override ping(): Promise<unknown> {
    const message = `${echo}${++this.echoes}}`
    return this.untilAbandoned(
      new Promise((resolve, reject) => {
        this.awaited.set(message, () => resolve("PONG"))
        this.start(Effect.match(this.service.send("PUBLISH", this.channel, message), {
          onSuccess: () => {},
          onFailure: (failure) => reject(unwrap(failure))
        }))
      })
    )
  }

  /** Sends nothing, because the commands of the service use other connections. */
  protected send(): Promise<unknown> {
    return Promise.resolve(undefined)
  }

  connect(): Promise<unknown> {
    return Promise.resolve()
  }

  unsubscribe(): Promise<unknown> {
    return Promise.resolve(this.close())
  }
}

/** The adapter of each service. All layers on a service share it, and so are in one realm. */
const adapted = new WeakMap<EffectRedis, Commands>()

export const lend = (
  service: EffectRedis,
  _options: { readonly keyPrefix?: string | undefined } = {}
): Effect.Effect<Connection> =>
  Effect.map(currentFiber, (fiber) => {
    const found = adapted.get(service) ??
      new Commands(service, Edition.starter<never>(fiber), Edition.randomOf(fiber))
    adapted.set(service, found)
    return {
      client: found,
      owned: true,
      openAnother: (purpose) => purpose === "messages" ? listen(service) : Effect.die(new TypeError(noReplicas))
    }
  })

const noReplicas = "effect-dlock: option `replicas` does not work with `RedisLayer.layerEffectRedis`. Use " +
  "`RedisLayer.layerNodeRedis` or `RedisLayer.layer`"

const listen = (service: EffectRedis): Effect.Effect<Connection, never, Scope.Scope> =>
  Effect.flatMap(currentFiber, (fiber) =>
    Effect.map(
      Effect.acquireRelease(
        Effect.sync(() => new MessageClient(service, Edition.starter<never>(fiber))),
        (messages) => Effect.sync(() => messages.close())
      ),
      (client) => ({ client, owned: true })
    ))
