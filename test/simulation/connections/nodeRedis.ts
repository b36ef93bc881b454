/**
 * Behaves like node-redis: it rejects the commands of a lost connection, writes in the next turn, and gives a duplicate
 * only its options.
 */
import { getEventListeners } from "node:events"
import type { NodeRedisClient } from "../../../src/internal/redis/userClients/otherClients.js"
import { toText } from "../../support/lua/redis.js"
import { Client } from "./client.js"
import type { Process } from "./process.js"

export interface Options {
  readonly database?: number
  readonly socket: {
    readonly connectTimeout?: number
    readonly signal?: AbortSignal
    readonly reconnectStrategy: (retries: number) => number | false
  }
  /** Before 5.9 it decodes each chunk of a string by itself. Before 6.4, `destroy` misses a socket that connects. */
  readonly isOld: boolean
}

const chunkLength = 16_384

const decodeChunks = (bytes: string): string =>
  bytes.length <= chunkLength
    ? toText(bytes)
    : toText(bytes.slice(0, chunkLength)) + decodeChunks(bytes.slice(chunkLength))

const toBuffer = (bytes: string): Buffer => Buffer.from(bytes, "latin1")

export class NodeRedis extends Client implements NodeRedisClient {
  isOpen = false
  isReady = false
  /** What it selects on each connection. It does not notice a `SELECT` that is sent as a raw command. */
  private database: number
  private retries = 0
  private cancelRetry = () => {}
  private connecting: { readonly resolve: () => void; readonly reject: (error: Error) => void } | undefined
  private readonly subscriptions = new Map<string, (message: string, channel: string) => void>()

  constructor(process: Process, readonly options: Options, isLent = false) {
    super(process, isLent)
    this.database = options.database ?? 0
  }

  duplicate(overrides: Partial<Options> = {}): NodeRedis {
    return new NodeRedis(this.process, { ...this.options, ...overrides })
  }

  connect(): Promise<void> {
    this.isOpen = true
    this.open()
    return new Promise((resolve, reject) => this.connecting = { resolve, reject })
  }

  private open(): void {
    const { connectTimeout = 5_000, signal } = this.options.socket
    const socket = this.dial(connectTimeout)
    if (signal === undefined) return
    // Node leaves this listener on the signal after the socket has closed.
    signal.addEventListener("abort", () => socket.destroy(new Error("The operation was aborted")), { once: true })
    this.process.world.judge.onAbortListeners(socket, getEventListeners(signal, "abort").length)
  }

  destroy(): void {
    if (!this.isOpen) throw new Error("The client is closed")
    if (this.socket?.state === "open" || !this.options.isOld) this.socket?.destroy()
    this.cancelRetry()
    this.end("Disconnects client")
    this.emit("end")
  }

  private end(why: string): void {
    this.isOpen = this.isReady = false
    this.connecting?.reject(new Error(why))
    this.rejectAll(this.written, why)
    this.rejectAll(this.queued, why)
  }

  protected onConnect(): void {
    if (!this.isOpen) return
    this.emit("connect")
    const select = this.database === 0 ? [] : [["SELECT", String(this.database)]]
    this.shakeHands([["PING"], ...select, ...[...this.subscriptions.keys()].map((channel) => ["SUBSCRIBE", channel])])
  }

  protected onReady(): void {
    this.isReady = true
    this.retries = 0
    this.emit("ready")
    this.connecting?.resolve()
    this.writeSoon()
  }

  protected onClose(error = new Error("Socket closed unexpectedly")): void {
    if (!this.isOpen) return
    const wasReady = this.isReady
    this.isReady = false
    const delay = this.options.socket.reconnectStrategy(this.retries++)
    if (delay === false) this.end(error.message)
    this.rejectAll(this.written, error.message)
    this.emit("error", error)
    // A listener may have destroyed the client.
    if (delay !== false && this.isOpen) {
      this.cancelRetry = this.process.host.timer(wasReady ? 0 : delay, () => this.open())
    }
  }

  protected onMessage(channel: string, message: string): void {
    this.subscriptions.get(channel)?.(message, channel)
  }

  private writeSoon(): void {
    this.process.world.after(0, () => this.isReady && this.writeQueued())
  }

  sendCommand(args: ReadonlyArray<string>, options: { readonly typeMapping?: object } = {}): Promise<unknown> {
    if (!this.isOpen) return Promise.reject(new Error("The client is closed"))
    const wantsBytes = Object.values(options.typeMapping ?? {}).includes(Buffer)
    this.writeSoon()
    return this.enqueue(args, this.isReady, wantsBytes ? toBuffer : this.options.isOld ? decodeChunks : toText)
  }

  async select(database: number): Promise<void> {
    await this.sendCommand(["SELECT", String(database)])
    this.database = database
  }

  async subscribe(channel: string, listener: (message: string, channel: string) => void): Promise<void> {
    await this.sendCommand(["SUBSCRIBE", channel])
    this.subscriptions.set(channel, listener)
  }

  async unsubscribe(channel: string): Promise<void> {
    await this.sendCommand(["UNSUBSCRIBE", channel])
    this.subscriptions.delete(channel)
  }
}
