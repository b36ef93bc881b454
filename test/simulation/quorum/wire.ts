/**
 * A store that models the connection from a process to one server of a quorum. It behaves like the Redis store on a
 * connection that is slow, cut or unreachable. Commands arrive in order. After a cut, unanswered commands are sent
 * again.
 */
import * as Effect from "effect/Effect"
import { BackendError } from "../../../src/DlockError.js"
import type { Inbox } from "../../../src/internal/port/inbox.js"
import type { InboxEvent, Left } from "../../../src/internal/port/store.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import type { Member } from "../../../src/internal/quorum/members.js"
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Node } from "./node.js"

interface Call {
  readonly what: string
  readonly run: (isCopy: boolean) => unknown
  readonly settle: (answer: unknown) => void
  readonly refuse: () => void
  sent: number
}

const error = (reason: "Timeout" | "Unreachable" | "Refused", outcome: "Unknown" | "NotApplied") =>
  new BackendError({ operation: "refresh", reason, outcome, cause: new Error("simulated") })

export class Wire implements Member {
  readonly name: string
  readonly store: Stores
  private isUp = false
  private server = ""
  /** A partition blocks all traffic between this process and this server. */
  isParted = false
  private epoch = 0
  private readonly calls = new Set<Call>()
  /** The arrival time of the last message in each direction. */
  private lastAt = { there: 0, back: 0 }

  constructor(
    readonly world: World,
    readonly process: Process,
    readonly node: Node,
    readonly inbox: Inbox<InboxEvent>,
    readonly flightInbox: Stores["flights"]["inbox"],
    readonly commandTimeoutMillis: number
  ) {
    this.name = node.name
    const raw = node.connect(process.name, (event) => this.hear(event))
    this.store = this.storeOn(raw)
    this.open()
  }

  readonly isOpen = (): boolean => this.isUp

  readonly id = (): string => this.server

  private latency(way: "there" | "back"): number {
    const at = Math.max(this.lastAt[way], this.world.now + this.node.slowMillis + this.world.latency())
    this.lastAt[way] = at
    return at - this.world.now
  }

  private arrive(epoch: number, run: () => void): void {
    if (epoch === this.epoch && !this.isParted) this.process.arrive(run)
  }

  private hear(event: InboxEvent): void {
    const { epoch, world } = this
    if (event._tag === "Subscribed" || !this.isUp || this.isParted || world.random.chance(world.rates.messageLost)) {
      return
    }
    const late = this.node.slowMillis + world.latency()
    world.after(late, () => this.arrive(epoch, () => void this.inbox.offer(event)))
  }

  /** Connects as soon as the server is reachable, and records the server's id. */
  private open(): void {
    const { epoch, world } = this
    world.after(2 * world.latency(), () => {
      if (epoch !== this.epoch || this.process.state === "dead") return
      if (this.node.state !== "up" || this.isParted) {
        world.after(world.random.between(50, 300), () => epoch === this.epoch && this.open())
        return
      }
      this.process.arrive(() => {
        this.isUp = true
        this.server = this.node.id
        for (const call of this.calls) this.send(call)
        this.inbox.offer({ _tag: "Subscribed" })
      })
    })
  }

  cut(): void {
    if (this.process.state === "dead") return
    this.epoch++
    this.process.arrive(() => {
      if (this.isUp) this.inbox.offer({ _tag: "Unsubscribed" })
      this.isUp = false
    })
    this.open()
  }

  private send(call: Call): void {
    const { epoch, node, world } = this
    const isCopy = call.sent++ > 0
    world.after(this.latency("there"), () => {
      // A command can still arrive after its connection was cut.
      if (this.isParted || epoch !== this.epoch && world.random.chance(0.5)) return
      node.do(() => {
        if (node.isRefusing && call.what !== "info") {
          world.after(this.latency("back"), () => this.arrive(epoch, () => call.refuse()))
          return
        }
        const answer = call.run(isCopy)
        world.log(node.name, () => `${this.process.name} ${call.what}: ${JSON.stringify(answer)}`)
        world.after(this.latency("back"), () => this.arrive(epoch, () => call.settle(answer)))
      })
    })
  }

  private call<A>(what: string, run: (isCopy: boolean) => A): Effect.Effect<A, BackendError> {
    return Effect.callback<A, BackendError>((resume) => {
      const settle = (result: Effect.Effect<A, BackendError>) => {
        if (!this.calls.delete(call)) return
        cancel()
        resume(result)
      }
      // SAFETY: the answer is the value that `run` returned.
      const call: Call = {
        ...{ what, run, sent: 0 },
        settle: (answer) => settle(Effect.succeed(answer as A)),
        refuse: () => settle(Effect.fail(error("Refused", call.sent > 1 ? "Unknown" : "NotApplied")))
      }
      this.calls.add(call)
      const cancel = this.process.host.timer(this.commandTimeoutMillis, () => {
        settle(Effect.fail(call.sent > 0 ? error("Timeout", "Unknown") : error("Unreachable", "NotApplied")))
        // Treat the connection as half-open.
        if (this.isUp && call.sent > 0) this.cut()
      })
      if (this.isUp) this.send(call)
    })
  }

  private storeOn(raw: Stores): Stores {
    const { node, world } = this
    const run = <A>(effect: Effect.Effect<A, BackendError>): A => Effect.runSync(Effect.orDie(effect))
    return {
      inbox: this.inbox,
      probe: Effect.void,
      flights: { ...raw.flights, inbox: this.flightInbox },
      acquire: (request) => {
        const notAfter = world.now + this.commandTimeoutMillis
        return Effect.flatMap(
          this.call(`acquire ${request.token}`, () => world.now > notAfter ? undefined : node.acquire(raw, request)),
          (acquired) =>
            acquired === undefined
              ? Effect.fail(error("Timeout", "NotApplied"))
              : Effect.succeed(acquired)
        )
      },
      refresh: (options) =>
        this.call(
          `refresh ${options.items.map(({ token }) => token).join()}`,
          () => run(raw.refresh(options)).map((answer) => node.shown(answer))
        ),
      leave: (items) =>
        this.call(`leave ${items.map(({ token }) => token).join()}`, (isCopy) => {
          const answers = run(raw.leave(items))
          node.bury(items.flatMap(({ reserveMillis = 0, token }) => reserveMillis > 0 ? [] : [token]))
          return isCopy ? answers.map((): Left => ({ _tag: "Left", was: "Unsure" })) : answers
        }),
      lower: (target, token, permits) => this.call(`lower ${token}`, () => run(raw.lower(target, token, permits))),
      advance: (key, offer) => this.call(`advance ${key}`, () => run(raw.advance(key, offer))),
      raiseFence: (target, token, fence) =>
        this.call(`raise ${token} to ${fence}`, () => run(raw.raiseFence(target, token, fence))),
      revoke: (target, fence, asks) => this.call("revoke", () => run(raw.revoke(target, fence, asks))),
      inspect: (target, extent) => this.call("inspect", () => run(raw.inspect(target, extent))),
      servers: this.call("info", () => run(raw.servers)),
      names: (from) => this.call("names", () => run(raw.names(from)))
    }
  }
}
