/** Carries the messages of a store to an engine. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { makeReportDefect } from "../diagnostics/defects.js"
import type { Kind } from "./key.js"

type KeyTest = (target: { readonly kind: Kind; readonly key: string }) => boolean

/** Reports a change of the connection or the server. */
export type Notice =
  /** Messages arrive from now on. Earlier ones may have been lost (R25, lost messages). */
  | { readonly _tag: "Subscribed" }
  | { readonly _tag: "Unsubscribed" }
  /**
   * Another server keeps the leases from now on. It may lack the latest changes, and has its own clock (R41, server
   * changes). In a cluster this `concerns` only the keys of the slots that have moved. It defaults to all.
   */
  | { readonly _tag: "ServerChanged"; readonly concerns?: KeyTest }

/**
 * Delivers events synchronously, so that a waiter which is granted a lock continues in the same turn of the event loop.
 * The reader is never reentered: an event that arrives while it handles another one is queued.
 */
export class Inbox<Event> {
  private readonly queue: Array<Event> = []
  private reader: ((event: Event) => void) | undefined
  private isReading = false

  /** A store that answers synchronously passes a `schedule` that defers delivery to a later turn. */
  constructor(private readonly schedule: (read: () => void) => void = (read) => read()) {}

  offer(event: Event): void {
    this.queue.push(event)
    if (!this.isReading) this.schedule(this.read)
  }

  /** Reads events until the scope closes, beginning with those that arrived before. */
  readBy(reader: (event: Event) => void): Effect.Effect<void, never, Scope.Scope> {
    const setReader = (next: typeof this.reader) =>
      Effect.sync(() => {
        this.reader = next
        this.read()
      })
    return Effect.flatMap(makeReportDefect, (report) => {
      const readSafely = (event: Event): void => {
        try {
          reader(event)
        } catch (defect) {
          report(defect)
        }
      }
      return Effect.acquireRelease(setReader(readSafely), () => setReader(undefined))
    })
  }

  private readonly read = (): void => {
    if (this.reader === undefined) return
    this.isReading = true
    for (const event of this.queue.splice(0)) this.reader?.(event)
    this.isReading = false
    if (this.queue.length > 0) this.schedule(this.read)
  }
}
