/**
 * R39 (outcome retention): a follower can read its outcome until it has confirmed it or the retention has ended, unless
 * the server has lost data. Few followers ever ask, so this checks the stored data as well as the answers.
 */
import type { FinishRequest } from "../../../src/internal/port/flightStore.js"
import type { Reply } from "../../support/lua/interpreter.js"
import type { Asked, Part } from "../asked.js"
import { answersOf } from "../asked.js"
import type { Server } from "../server.js"
import type { World } from "../world.js"

/** An outcome that a server must keep for a follower. */
interface Retained {
  readonly id: string
  readonly server: Server
  /** By the server's clock. */
  readonly until: number
}

const invariant = "R39: a follower that has not confirmed can read its outcome"

/** The tokens that a reply answers with `Gone`. */
const goneIn = (asked: Asked, reply: Reply): ReadonlyArray<string> => {
  if (asked.verb === "refreshFlights") {
    return asked.items.flatMap(({ token }, i) => answersOf(reply)[i]?.[0] === "Gone" ? [token] : [])
  }
  if (!Array.isArray(reply) || reply[1] !== "Gone") return []
  return asked.verb === "fetch" ? [asked.part.token] : asked.verb === "join" ? [asked.request.token] : []
}

export class RetentionJudge {
  /** By the token of the follower. */
  private readonly retained = new Map<string, Retained>()
  /** The tokens whose outcome has reached their process, and that it has not confirmed yet. */
  private readonly received = new Set<string>()

  constructor(readonly world: World) {}

  /** The server has accepted a finish while these followers were alive. */
  onServed(server: Server, { id, retentionMillis }: FinishRequest, followers: ReadonlyArray<string>): void {
    for (const token of followers) this.retained.set(token, { id, server, until: server.nowMillis() + retentionMillis })
  }

  onReceived(token: string): void {
    this.received.add(token)
  }

  onConfirmSent(items: ReadonlyArray<Part>): void {
    for (const { token } of items) {
      this.world.count("confirmations sent")
      if (!this.received.delete(token)) this.world.violate("a follower confirms only what it has received", token)
    }
  }

  /** The data of one flight are lost, or those of all. */
  onLost(id?: string): void {
    for (const [token, one] of this.retained) if (id === undefined || one.id === id) this.retained.delete(token)
  }

  /** Must also be called before a clock steps back, because what has expired stays expired. */
  expire(): void {
    for (const [token, { server, until }] of this.retained) if (until <= server.nowMillis()) this.retained.delete(token)
  }

  /** Observes a command as a server executes it. */
  onCommand(server: Server, asked: Asked, run: () => Reply): Reply {
    const reply = asked.verb === "confirm" ? this.confirm(server, asked.items, run) : run()
    this.expire()
    const gone = goneIn(asked, reply)
    for (const [token, one] of this.retained) {
      if (one.server !== server) continue
      if (gone.includes(token)) this.world.violate(invariant, `${token} is told Gone`)
      else if (!server.backend.flight(one.id)?.hasOutcomeFor(token)) {
        this.world.violate(invariant, `${token} has none after ${asked.verb}`)
      }
    }
    return reply
  }

  private confirm({ backend }: Server, items: ReadonlyArray<Part>, run: () => Reply): Reply {
    const payloads = () => items.reduce((sum, { id }) => sum + (backend.flight(id)?.payloads ?? 0), 0)
    const before = payloads()
    const reply = run()
    for (const { token } of items) this.retained.delete(token)
    this.world.count(payloads() < before ? "confirmations that delete a payload" : "confirmations that delete none")
    if (this.world.isMixed) this.world.count("confirmations beside a release")
    return reply
  }
}
