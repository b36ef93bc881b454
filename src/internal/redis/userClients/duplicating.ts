/** The common part of the adapters that replace a connection by a duplicate of the caller's client. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { detached } from "../../runtime/background.js"
import { startAfter } from "../../runtime/fibers.js"
import { isRefusal } from "../connection/classify.js"
import * as Servers from "../driver/server.js"
import { reconnectDelay } from "../ownClients/opening.js"
import type { Opinion } from "../sentinel/sentinelMachine.js"
import { Adapter } from "./adapter.js"
import type { ReplacementPolicy } from "./replacementPolicy.js"

export interface Duplicate<C> {
  readonly client: C
  readonly destroy: () => void
}

export abstract class DuplicatingAdapter<C> extends Adapter {
  /** Undefined for an adapter that uses only duplicates. */
  abstract readonly policy: ReplacementPolicy | undefined
  protected readonly random: () => number
  protected duplicate: Duplicate<C> | undefined
  protected readonly start: Edition.Start<never>
  /** Set during the delay before the next connection. */
  private cancelPause: (() => void) | undefined
  private unlisten: (() => void) | undefined
  private isEnded = false
  /** Whether the caller's client owes an answer to `askOriginal`. */
  private isAsking = false
  private unwatchOriginal: (() => void) | undefined

  /** The adapter never closes or reconfigures `original`. */
  constructor(protected readonly original: C, fiber: Edition.AnyFiber) {
    super()
    this.random = Edition.randomOf(fiber)
    this.start = Edition.starter<never>(fiber)
  }

  /** Creates a duplicate that waits for `connect`, and then never stops reconnecting. */
  protected abstract newDuplicate(): Duplicate<C>
  /** Passes on the events of the client, until the returned function is called. */
  protected abstract listenTo(client: C): () => void
  /** Emits the events that lead to the state of the caller's client, to which the adapter has returned. */
  protected abstract catchUp(): void
  /** Calls back each time the caller's client has connected, until the returned function is called. */
  protected abstract watchOriginal(onReady: () => void): () => void
  /** Sends `INFO` on the caller's client, if that is connected. */
  protected abstract infoOfOriginal(): Promise<unknown> | undefined

  /** What the sentinels say of the server of the caller's client. */
  protected async opinionOfOriginal(): Promise<Opinion> {
    return "Undecided"
  }

  protected get current(): C {
    return this.duplicate?.client ?? this.original
  }

  protected get isPaused(): boolean {
    return this.cancelPause !== undefined
  }

  /** Returns to the caller's client, if it answers and the policy accepts its server. */
  protected async askOriginal(): Promise<void> {
    const info = this.isAsking ? undefined : this.infoOfOriginal()
    if (info === undefined) return
    const { policy } = this
    this.isAsking = true
    const isAlive = await info.then(() => true, isRefusal)
    this.isAsking = false
    if (!isAlive) return
    const server = await info.then(Servers.read, () => undefined)
    policy?.apply({ _tag: "ClientAnswered", server, opinion: await this.opinionOfOriginal() })
    if (this.policy?.isReturning) this.replace(undefined)
  }

  private readonly onOriginalReady = (): void => {
    // A client can drop the commands of a lost connection without settling them.
    this.isAsking = false
    this.policy?.apply({ _tag: "ClientConnected" })
  }

  protected override attach(): void {
    if (this.policy !== undefined) this.unwatchOriginal ??= this.watchOriginal(this.onOriginalReady)
    this.unlisten = this.listenTo(this.current)
  }

  /** Stops using the client, and destroys it unless it belongs to the caller. */
  private leave(): void {
    this.unlisten?.()
    this.cancelPause?.()
    this.unlisten = this.cancelPause = undefined
    this.duplicate?.destroy()
  }

  /** Leaves no listener on the caller's client either. */
  protected close(): void {
    this.leave()
    this.unwatchOriginal?.()
    this.unwatchOriginal = undefined
  }

  end(): void {
    this.isEnded = true
    this.close()
  }

  /** Connects again with a new client, because a destroyed client behaves differently in each version. */
  protected replace(why: Error | undefined): void {
    // Several layers can destroy the same connection.
    if (this.isEnded || !this.hasHandlers() || this.isPaused) return
    const attempt = this.policy?.leave() ?? 1
    this.leave()
    const reconnect = Effect.sync(() => this.reconnect())
    this.cancelPause = detached(() => startAfter(this.start, reconnectDelay(attempt, this.random()), reconnect))
    if (why !== undefined) this.emit("error", why)
    this.emit("close")
    this.emit("reconnecting")
    this.abandon()
  }

  private reconnect(): void {
    const returns = this.policy?.isReturning
    this.cancelPause = undefined
    this.duplicate = returns ? undefined : this.newDuplicate()
    this.policy?.use(returns ? "original" : "replacement")
    this.attach()
    if (returns) this.catchUp()
    else this.connect()
  }
}
