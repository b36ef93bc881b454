/** What the library knows about one socket. It is discarded when the socket closes, so nothing needs a reset. */
import type { Stream } from "../driver/driver.js"
import type { Phase, SocketEvent } from "./socketMachine.js"
import { step } from "./socketMachine.js"

/** Delivers a held reply if it is valid. Otherwise discards the reply and sends the command again. */
export type HeldReply = (isValid: boolean) => void

/** What others may ask about a socket. Only the gate changes it. */
export type SocketView = Readonly<
  Pick<Socket, "epoch" | "hasAnswered" | "hasEnded" | "isEstablished" | "isVerifying" | "phase" | "waitingSince">
>

export class Socket {
  private current: Phase = "Connecting"
  /** A call may have waited before this time, and this socket is not to blame for it. */
  connectedAt = Infinity
  /** The driver's object for it, once it is ready or destroyed. */
  stream: Stream | undefined
  lastError: Error | undefined
  hasAnswered = false
  /** Whether it has given a command the reply to another one (R52, tagged replies). */
  isOutOfSync = false
  /** Replies that wait until it is certain on which server, and in which database, their commands ran. */
  readonly heldReplies: Array<HeldReply> = []

  /** `number` counts the sockets before it. */
  constructor(private readonly number: number) {}

  /** Returns whether the event means something in the present phase. */
  apply(event: SocketEvent): boolean {
    const next = step(this.current, event)
    this.current = next ?? this.current
    return next !== undefined
  }

  get phase(): Phase {
    return this.current
  }

  /** The number of the socket that will carry the next command. */
  get epoch(): number {
    return this.number + Number(this.hasEnded)
  }

  get hasEnded(): boolean {
    return this.current === "Destroyed" || this.current === "Closed"
  }

  get isVerifying(): boolean {
    return this.current === "Verifying" || this.current === "Reverifying"
  }

  /** Whether both handshakes are over: that of the driver, and the first verification. */
  get isEstablished(): boolean {
    return this.current === "Open" || this.current === "Suspended" || this.current === "Reverifying"
  }

  /** Since when it owes an answer to its handshake or to the oldest call, or `Infinity` if it owes none. */
  waitingSince(oldestCallAt: number): number {
    switch (this.current) {
      case "Handshaking":
      case "Verifying":
        return this.connectedAt
      case "Open":
      case "Reverifying":
        return Math.max(oldestCallAt, this.connectedAt)
      default:
        return Infinity
    }
  }
}
