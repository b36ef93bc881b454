/**
 * R54 (silent connections): distinguishes a dead connection from a busy server and from a slow link, because all three
 * leave a command or a handshake unanswered. After a second in which nothing has arrived, the process probes Redis on a
 * second connection. If Redis answers there and the first connection stays silent, the first one is dead: a firewall
 * has forgotten it, or a virtual machine has moved. A busy or frozen server answers on neither, and on a slow link
 * something keeps arriving.
 *
 * The second connection can be dead too. So another check begins each second while the silence lasts, and each has a
 * deadline. They overlap, because a check can take longer than a second on a link with high latency.
 *
 * An overloaded server is silent again and again, and the checks of many processes would take the rest of its capacity.
 * So after false alarms, a check needs two and then three seconds of silence. The checks never stop, because
 * `commandTimeout` can be longer than a lease.
 *
 * A command whose connection was replaced does not cause another replacement until the new connection has answered one.
 * Otherwise a slow command behind a proxy would destroy one connection after the other.
 */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import { stacklessError } from "../../port/errors.js"
import {
  reachMillisMax,
  silenceSampleMillis,
  silentMillis,
  silentPeriodsMax,
  socketReadMillis
} from "../../timing/limits.js"
import type { Gate } from "./gate.js"
import type { SocketView } from "./socket.js"
import * as Transfers from "./transfers.js"

export interface Silence {
  /** When to call `tick` next. */
  readonly dueAt: () => number
  readonly tick: () => void
  /** Whether something has arrived since that time, or within the last second, so that the connection is only slow. */
  readonly isReceiving: (since: number) => boolean
  /** Sends a command, and takes care that its transfer does not count as silence. */
  readonly transfer: <A>(command: Transfers.Size, send: () => Promise<A>) => Promise<A>
}

/** Checks nothing. For connections without `reach`. */
export const disabled: Silence = {
  dueAt: () => Infinity,
  tick: () => {},
  isReceiving: () => false,
  transfer: (_, send) => send()
}

export interface Options {
  readonly gate: Gate
  /** Succeeds when the server answers on a new connection. */
  readonly reach: Effect.Effect<void, unknown>
  /** Runs after each second of silence. */
  readonly onSilence?: (() => void) | undefined
  /** How long a command such as `WAIT` may block the connection. */
  readonly blocksMillis: number
  /** How long a transfer may take. */
  readonly timeoutMillis: number
  readonly now: () => number
  /** When the oldest unanswered call began, or `Infinity` if there is none. */
  readonly oldestCallAt: () => number
}

export const make = (options: Options): Effect.Effect<Silence, never, Scope.Scope> =>
  Effect.map(Effect.interruptible(FiberSet.makeRuntime<never>()), (fork) => new Watchdog(options, fork))

/** A moment at which the connection had been silent for another `silentMillis`. */
interface Suspicion {
  readonly at: number
  readonly socket: SocketView
  readonly received: number
  /** How many silences in a row have ended by themselves, shortly before this one. */
  readonly falseAlarms: number
  /** How many times `silentMillis` this silence has lasted. */
  readonly periods: number
}

class Watchdog implements Silence {
  /** The socket's `bytesRead` at `sampledAt`. */
  private received = 0
  private sampledAt = -Infinity
  /** When the connection was last seen to receive something. */
  private receivedAt = -Infinity
  /** When the next check may begin. */
  private checkAt = -Infinity
  private replacedAt = -Infinity
  private lastSuspicion: Suspicion | undefined

  constructor(private readonly options: Options, private readonly fork: (check: Effect.Effect<void>) => unknown) {}

  /** Since when the current connection has been waiting for a reply, or `Infinity` if its silence means nothing. */
  private waitingSince(): number {
    const { blocksMillis, gate: { socket }, oldestCallAt } = this.options
    const oldest = oldestCallAt()
    // The driver's own handshake comes before all commands. The library's can be queued behind those that the driver
    // resends.
    if (socket.phase === "Handshaking") return socket.waitingSince(oldest)
    return !socket.hasAnswered && oldest <= this.replacedAt ? Infinity : socket.waitingSince(oldest) + blocksMillis
  }

  dueAt(): number {
    return Math.max(this.waitingSince(), this.sampledAt) + silenceSampleMillis
  }

  tick(): void {
    const now = this.options.now()
    if (now < this.dueAt()) return
    const isFirst = this.sampledAt <= this.waitingSince()
    const received = this.options.gate.client.stream.bytesRead
    // The count from before the wait is too old to compare with, so the first sample only sets the baseline.
    if (isFirst) this.checkAt = now - silenceSampleMillis + silentMillis
    else if (received !== this.received) {
      this.receivedAt = now
      this.checkAt = now + silentMillis
    }
    this.received = received
    this.sampledAt = now
    if (now < this.checkAt || this.isTransferring()) return
    this.checkAt = now + silentMillis
    const { falseAlarms, periods } = this.lastSuspicion = this.suspicionAt(now)
    const periodsPerCheck = Math.max(1, Math.min(falseAlarms, silentPeriodsMax))
    if (periods % periodsPerCheck === 0) this.fork(this.check())
    this.options.onSilence?.()
  }

  private suspicionAt(at: number): Suspicion {
    const { lastSuspicion: last, options: { gate: { socket }, timeoutMillis }, received } = this
    const isRecent = last?.socket === socket && at < last.at + timeoutMillis
    if (isRecent && received === last.received) return { ...last, at, periods: last.periods + 1 }
    return { at, socket, received, falseAlarms: isRecent ? last.falseAlarms + 1 : 0, periods: 1 }
  }

  isReceiving(since: number): boolean {
    return this.receivedAt > since || this.options.now() < this.receivedAt + silentMillis
  }

  transfer<A>(command: Transfers.Size, send: () => Promise<A>): Promise<A> {
    const { gate: { client }, now } = this.options
    return Transfers.hidesProgress(client, command) ? Transfers.announce(client, now, send) : send()
  }

  private isTransferring(): boolean {
    const { gate, now, timeoutMillis } = this.options
    return now() < Transfers.beganAt(gate.client) + timeoutMillis
  }

  /** Probes Redis on a second connection, and replaces the first one if only that one is silent. */
  private check(): Effect.Effect<void> {
    const { gate, now, reach } = this.options
    const { received } = this
    const [socket, since] = [gate.socket, this.waitingSince()]
    const replace = Effect.sync(() => {
      const isSilent = !socket.hasEnded && since === this.waitingSince() &&
        received === gate.client.stream.bytesRead
      if (!isSilent || this.isTransferring()) return
      if (socket.isEstablished) this.replacedAt = now()
      gate.replace(stacklessError("it is silent, and the server answers on a new connection"), since)
    })
    return Effect.matchEffect(Effect.timeout(Effect.interruptible(reach), reachMillisMax), {
      // This proves nothing about the first connection. Its calls report the outage after `commandTimeout`.
      onFailure: () => Effect.void,
      // Both answers can arrive in one turn of the event loop, and the second connection can be read first.
      onSuccess: () => Effect.delay(replace, socketReadMillis)
    })
  }
}
