/** A world in which the library gets clients as users have them, and the network treats each socket by itself. */
import { BaseWorld } from "../baseWorld.js"
import { Judge } from "./judge.js"
import type { Process } from "./process.js"
import { Server } from "./server.js"

export const commandTimeoutMillis = 3_000

/** What happens to a new connection. `swallows`: a proxy accepts it, and never passes anything on. */
export type Network = "works" | "refuses" | "drops" | "swallows"

export class World extends BaseWorld {
  readonly judge = new Judge(this)
  readonly processes: Array<Process> = []
  /** The database that the programs have chosen. */
  readonly database = this.random.pick([0, 3, 3])
  /** Where the address leads. */
  server = new Server(this)
  network: Network = "works"
  /** How long a large result takes on the wire. */
  transferMillis = 0

  latency(): number {
    return this.random.between(0.05, 2)
  }

  timerLateness(): number {
    return this.random.between(0, 1.5)
  }
}
