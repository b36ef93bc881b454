/** What the simulated clients have in common: they match replies to commands by their order alone. */
import { EventEmitter } from "node:events"
import type { Reply } from "../../support/lua/interpreter.js"
import { isError } from "../../support/lua/interpreter.js"
import { toText } from "../../support/lua/redis.js"
import type { Process } from "./process.js"
import { Socket } from "./socket.js"

export interface Command {
  readonly args: ReadonlyArray<string>
  readonly resolve: (reply: unknown) => void
  readonly reject: (error: Error) => void
  /** Converts the bytes of a string in the reply. */
  readonly decode: (bytes: string) => unknown
  /** Whether the client sends it by itself, to prepare a connection. */
  readonly isHandshake?: boolean
}

class ReplyError extends Error {
  override readonly name = "ReplyError"
}

const toValue = (reply: Reply, decode: Command["decode"]): unknown => {
  if (typeof reply === "string") return decode(reply)
  if (Array.isArray(reply)) return reply.map((item) => toValue(item, decode))
  return typeof reply === "object" && reply !== null && "ok" in reply ? reply.ok : reply
}

export abstract class Client extends EventEmitter {
  socket: Socket | undefined
  /** The commands that were written to the socket, and have no reply yet. */
  protected written: Array<Command> = []
  /** The commands that wait for a connection, or for their turn to be written. */
  protected queued: Array<Command> = []

  /** `isLent`: the program has made this client, and not the library. */
  constructor(readonly process: Process, readonly isLent: boolean) {
    super()
  }

  protected abstract onConnect(): void
  protected abstract onReady(): void
  protected abstract onClose(error: Error | undefined): void
  protected abstract onMessage(channel: string, message: string): void

  protected dial(timeoutMillis: number): Socket {
    const socket: Socket = new Socket(this.process, this.isLent, {
      onConnect: () => {
        cancel()
        this.onConnect()
      },
      onReply: (reply) => this.onReply(socket, reply),
      onMessage: (channel, message) => this.onMessage(channel, toText(message)),
      onClose: (error) => {
        cancel()
        if (this.socket === socket) this.onClose(error)
      }
    })
    const cancel = this.process.host.timer(timeoutMillis, () => socket.destroy(new Error("connect ETIMEDOUT")))
    return this.socket = socket
  }

  /** Sends these commands, and is ready when the last one has its reply. */
  protected shakeHands(commands: ReadonlyArray<ReadonlyArray<string>>): void {
    commands.forEach((args, index) => {
      const resolve = () => index === commands.length - 1 && this.onReady()
      this.write({ args, resolve, reject: resolve, decode: toText, isHandshake: true })
    })
  }

  protected write(command: Command): void {
    this.written.push(command)
    this.socket?.write(command.args)
  }

  protected writeQueued(): void {
    for (const command of this.queued.splice(0)) this.write(command)
  }

  /** Takes a command of the library or the program. */
  protected enqueue(args: ReadonlyArray<string>, isReady: boolean, decode: Command["decode"] = toText) {
    this.process.world.judge.onCommand(this, isReady ? this.socket : undefined, args)
    return new Promise<unknown>((resolve, reject) => this.queued.push({ args, resolve, reject, decode }))
  }

  protected rejectAll(commands: Array<Command>, message: string): void {
    for (const { isHandshake, reject } of commands.splice(0)) if (!isHandshake) reject(new Error(message))
  }

  private onReply(socket: Socket, reply: Reply): void {
    const command = this.written.shift()
    if (command === undefined) return
    if (!command.isHandshake) this.process.world.judge.onReply(socket, command.args, reply)
    if (isError(reply)) command.reject(new ReplyError(reply.err))
    else command.resolve(toValue(reply, command.decode))
  }
}
