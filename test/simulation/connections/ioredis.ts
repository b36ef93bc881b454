/** Behaves like ioredis: after a reconnect it sends all unanswered commands again, and selects its database again. */
import { Client } from "./client.js"
import type { Process } from "./process.js"

/** `wait`: a command opens the connection. `connect`: connected, but not ready for commands. `end`: closed for good. */
type Status = "wait" | "connecting" | "connect" | "ready" | "close" | "reconnecting" | "end"

export interface Options {
  readonly host?: string | undefined
  readonly port?: number | undefined
  readonly db?: number | undefined
  readonly lazyConnect?: boolean | undefined
  readonly maxRetriesPerRequest?: number | null | undefined
  readonly connectTimeout?: number | undefined
  readonly retryStrategy?: ((times: number) => number | null | void) | null | undefined
}

export class Ioredis extends Client {
  readonly isCluster = false
  status: Status = "wait"
  readonly condition: { select: number }
  private attempts = 0
  private isClosing = false
  private cancelRetry = () => {}

  constructor(process: Process, readonly options: Options, isLent = false) {
    super(process, isLent)
    this.condition = { select: options.db ?? 0 }
    if (!options.lazyConnect) this.connect()
  }

  get stream() {
    return this.socket
  }

  duplicate(overrides: Options): Ioredis {
    return new Ioredis(this.process, { ...this.options, ...overrides })
  }

  async connect(): Promise<void> {
    this.setStatus("connecting")
    this.dial(this.options.connectTimeout ?? 10_000)
  }

  disconnect(): void {
    this.isClosing = true
    this.cancelRetry()
    this.socket?.destroy()
  }

  /** The event follows in the next tick. */
  private setStatus(status: Status): void {
    this.status = status
    queueMicrotask(() => this.emit(status))
  }

  protected onConnect(): void {
    const { select } = this.condition
    this.setStatus("connect")
    this.shakeHands([...select === 0 ? [] : [["SELECT", String(select)]], ["INFO"]])
  }

  protected onReady(): void {
    this.attempts = 0
    this.setStatus("ready")
    this.writeQueued()
  }

  protected onClose(error: Error | undefined): void {
    if (error !== undefined && !this.isClosing) this.emit("error", error)
    this.queued = [...this.written.splice(0).filter(({ isHandshake }) => !isHandshake), ...this.queued]
    this.setStatus("close")
    const delay = this.isClosing ? null : this.options.retryStrategy?.(++this.attempts)
    if (typeof delay !== "number") {
      this.setStatus("end")
      return this.rejectAll(this.queued, "Connection is closed.")
    }
    this.setStatus("reconnecting")
    this.cancelRetry = this.process.host.timer(delay, () => this.connect())
    const maxRetriesPerRequest = this.options.maxRetriesPerRequest ?? 20
    if (this.attempts % (maxRetriesPerRequest + 1) === 0) {
      this.rejectAll(this.queued, "Reached the max retries per request limit")
    }
  }

  protected onMessage(channel: string, message: string): void {
    this.emit("message", channel, message)
  }

  readonly call = (name: string, ...args: ReadonlyArray<string | number>): Promise<unknown> => {
    if (this.status === "end") return Promise.reject(new Error("Connection is closed."))
    const isReady = this.status === "ready"
    const reply = this.enqueue([name.toUpperCase(), ...args.map(String)], isReady)
    if (isReady && this.socket?.state === "open") this.writeQueued()
    return reply
  }

  readonly evalsha = (...args: ReadonlyArray<string | number>) => this.call("EVALSHA", ...args)
  readonly eval = (...args: ReadonlyArray<string | number>) => this.call("EVAL", ...args)
  readonly info = () => this.call("INFO")
  readonly time = () => this.call("TIME")
  readonly ping = () => this.call("PING")
  readonly subscribe = (channel: string) => this.call("SUBSCRIBE", channel)
  readonly unsubscribe = (channel: string) => this.call("UNSUBSCRIBE", channel)

  select(database: number): Promise<unknown> {
    this.condition.select = database
    return this.call("SELECT", database)
  }
}
