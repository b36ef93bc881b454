/**
 * Lets a client read its own writes. After a write, the ids of its requests for that path end in a random mark, which no
 * earlier request has. They neither join such a request nor wait for it, and other processes are not affected. The mark
 * expires when no response from before the write can be left, and the client then shares with the others again.
 *
 * With a cache, each write would leave a response behind under its mark. So there the id has one mark for all writes of
 * the client, and the write's own mark becomes part of the cache generation.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { makeSecret } from "../util/tokens.js"
import { pathOf, type RequestFacts, sha256 } from "./request.js"

export const pathsMax = 10_000

interface Write {
  readonly mark: string
  readonly expiresAt: number
  /** The id of the cache generation that the write has replaced. Requests under it need no mark. */
  readonly invalidated: string | undefined
}

interface Marks {
  /** The end of a request's id. */
  readonly ofId: string
  readonly ofGeneration: string
}

const unmarked: Marks = { ofId: "", ofGeneration: "" }

const hashOf = ({ url = "" }: RequestFacts): string => sha256(pathOf(url))

/** One of 4,096. */
const bucketOf = (hash: string): string => hash.slice(-3)

export class OwnWrites {
  /** The latest write to each path, by the path's hash. The oldest comes first. */
  private readonly writes = new Map<string, Write>()
  /** Writes that were evicted early. Each marks all paths of its bucket, which costs sharing but is never stale. */
  private readonly evicted = new Map<string, Write>()
  private readonly mark = ` ${makeSecret()}`

  constructor(private readonly markMillis: number) {}

  /** Records a write that has ended. `invalidate` returns the id of the generation that it has replaced, if any. */
  add(request: RequestFacts, invalidate: Effect.Effect<string | undefined>): Effect.Effect<void> {
    return Effect.suspend(() => {
      const hash = hashOf(request)
      const before = this.writes.get(hash)
      return Effect.zipWith(invalidate, Clock.currentTimeMillis, (id, now) => {
        const latest = this.writes.get(hash)
        // A write with another query has ended meanwhile, so the new generation can be older than that write.
        const isOvertaken = latest !== before && latest?.invalidated !== id
        const invalidated = isOvertaken ? undefined : id
        this.writes.delete(hash)
        this.writes.set(hash, { mark: ` ${makeSecret()}`, expiresAt: now + this.markMillis, invalidated })
        this.trim(now)
      })
    })
  }

  /** Both are empty unless the client has recently written to the request's path. */
  marksOf(request: RequestFacts, generationId: string, now: number): Marks {
    if (this.writes.size === 0) return unmarked
    const hash = hashOf(request)
    const write = this.writes.get(hash) ?? this.evicted.get(bucketOf(hash))
    if (write === undefined || write.expiresAt <= now || write.invalidated === generationId) return unmarked
    // In an outage no generation is compared.
    return { ofId: write.invalidated === undefined ? write.mark : this.mark, ofGeneration: write.mark }
  }

  private trim(now: number): void {
    for (const [hash, write] of this.writes) {
      if (write.expiresAt > now && this.writes.size <= pathsMax) return
      this.writes.delete(hash)
      // The cache covers the url of any other write, and a busy writer must not lose its hits for unrelated paths.
      if (write.invalidated === undefined) this.evicted.set(bucketOf(hash), write)
    }
  }
}
