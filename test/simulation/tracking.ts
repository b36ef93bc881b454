/** Client tracking with `OPTIN` on a simulated server (R89, tracked hits). */
import { touch } from "../../src/internal/redis/flights/tracking.js"
import type { Reply } from "../support/lua/interpreter.js"
import type { Connection } from "./connection.js"

/** The state of a connection that has turned tracking on. It ends with its epoch. */
interface Tracker {
  readonly epoch: number
  readonly keys: Set<string>
  /** Its last command was `CLIENT CACHING YES`. */
  isCaching: boolean
}

export class Tracking {
  private readonly trackers = new Map<Connection, Tracker>()

  /** Sees every command. Returns `undefined` for those that are not about tracking. */
  reply(command: ReadonlyArray<string>, connection: Connection, epoch: number): Reply | undefined {
    const [name, text = ""] = command
    const known = this.trackers.get(connection)
    const tracker = known?.epoch === epoch ? known : undefined
    const wasCaching = tracker?.isCaching
    if (tracker) tracker.isCaching = false
    if (name === "EXISTS") {
      if (wasCaching) tracker?.keys.add(text)
      return 1
    }
    if (name === "EVAL" && text === touch) {
      this.onChange(command[3]!)
      return 1
    }
    if (name !== "CLIENT") return undefined
    if (text === "TRACKING") this.trackers.set(connection, tracker ?? { epoch, keys: new Set(), isCaching: false })
    else if (tracker) tracker.isCaching = true
    else return { err: "ERR CLIENT CACHING can be called only when the client is in tracking mode" }
    return { ok: "OK" }
  }

  /** Redis reports a key once, and then no longer tracks it. */
  onChange(key: string): void {
    for (const [connection, { epoch, keys }] of this.trackers) if (keys.delete(key)) connection.report(key, epoch)
  }

  clear(): void {
    this.trackers.clear()
  }
}
