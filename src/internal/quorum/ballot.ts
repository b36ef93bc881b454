/** What this process knows about one token: where it queues, and which members have voted for it. */
import { defined } from "../diagnostics/assert.js"
import type { AcquireRequest, Claim, InboxEvent, Target } from "../port/store.js"

/**
 * The grant of one member for every claim. The votes of a majority are a lease, which lasts as long as a majority has
 * it.
 */
export interface Vote {
  readonly member: number
  readonly fences: ReadonlyArray<number>
  readonly remainingMillis: number
  /** Local time at which the vote ends, as far as two clocks agree. */
  readonly endsAt: number
}

const separator = "~"

/** The engine's token for the name that a member knows. See `Ballot.nameFor`. */
export const tokenOf = (name: string): string => {
  const end = name.lastIndexOf(separator)
  return end < 0 ? name : name.slice(0, end)
}

/** The claim whose key decides where a request queues. */
export const firstClaim = ({ claims }: AcquireRequest): Claim => defined(claims[0], "a request has a claim")

export class Ballot {
  /** The name of the token at each member that may know it. */
  private readonly names = new Map<number, string>()
  /** One for each claim, once a majority has voted. */
  fences: ReadonlyArray<number> | undefined
  claims: ReadonlyArray<Claim>
  longestMillis: number
  /** Local time until which the members reserve the key after the token has left. */
  reservedUntil = Infinity
  /** Whether an election is running, and how many were lost. */
  isElecting = false
  round = 0
  /** Members that are getting the token again. */
  readonly repairing = new Set<number>()
  /** How often this process has checked on missing votes since it last got one. */
  checks = 0
  private generation = 0
  private readonly messages = new Set<string>()

  constructor(
    readonly request: AcquireRequest,
    /** The member where the token queues. The others are asked for votes once this one has granted it. */
    readonly anchor: number
  ) {
    this.claims = request.claims
    this.longestMillis = request.ttlMillis
    this.names.set(anchor, request.token)
  }

  get key(): string {
    return firstClaim(this.request).key
  }

  nameAt(member: number): string | undefined {
    return this.names.get(member)
  }

  /**
   * Returns the name to send to a member. A member that the token has left gets a new name, because a late copy of the
   * leave may still arrive (R11, single-use tokens).
   */
  nameFor(member: number): string {
    const known = this.names.get(member)
    if (known !== undefined) return known
    const name = this.generation === 0 ? this.request.token : `${this.request.token}${separator}${this.generation}`
    this.names.set(member, name)
    return name
  }

  /** Forgets the name of the token at a member. The member does not know the token, or gets a leave for it. */
  forgetName(member: number): void {
    this.names.delete(member)
    this.generation++
  }

  /** Records a ttl that was sent to a member, which may keep the token for that long. */
  noteTtl(millis: number): void {
    this.longestMillis = Math.max(this.longestMillis, millis)
  }

  /** Lowers the number of requested permits. */
  lower({ key, kind }: Target, permits: number): void {
    this.claims = this.claims.map((claim) =>
      claim.key === key && claim.kind === kind ? { ...claim, permits: Math.min(claim.permits, permits) } : claim
    )
  }

  /** Whether a message is new. All members send the same one. */
  isNew({ _tag, fence }: Extract<InboxEvent, { readonly _tag: "Revoked" | "Asked" }>): boolean {
    const { size } = this.messages
    return this.messages.add(`${_tag} ${fence}`).size > size
  }
}

/** How long a majority of the votes lasts, counted from `sentAt`. */
export const remainingOf = (votes: ReadonlyArray<Vote>, majority: number, sentAt: number): number => {
  const last = defined([...votes].sort((a, b) => b.endsAt - a.endsAt)[majority - 1], "a lease has a majority")
  // In this order, no rounding error makes a whole ttl look short, which would cost the engine another refresh.
  const leftMillis = last.remainingMillis + (last.endsAt - (sentAt + last.remainingMillis))
  return Math.floor(Math.min(leftMillis, Math.max(...votes.map(({ remainingMillis }) => remainingMillis))))
}

export const voteOf = (
  member: number,
  sentAt: number,
  { fences, remainingMillis }: { readonly fences: ReadonlyArray<number>; readonly remainingMillis: number }
): Vote => ({ member, fences, remainingMillis, endsAt: sentAt + remainingMillis })
