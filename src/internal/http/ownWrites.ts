/** Keeps the requests of a client out of those that began before its latest write to their path, in any process. */
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import type { RequestFacts } from "./request.js"

const pathsMax = 1_000

const pathOf = ({ url = "" }: RequestFacts): string => url.replace(/\?.*/s, "")

export class OwnWrites {
  private readonly marks = new Map<string, string>()

  add(request: RequestFacts): Effect.Effect<void> {
    return Effect.sync(() => {
      this.marks.delete(pathOf(request))
      this.marks.set(pathOf(request), ` ${randomUUID()}`)
      if (this.marks.size > pathsMax) this.marks.delete(this.marks.keys().next().value ?? "")
    })
  }

  /** The end of a request's id. No earlier request has it, and no other process. */
  markOf(request: RequestFacts): string {
    return this.marks.get(pathOf(request)) ?? ""
  }
}
