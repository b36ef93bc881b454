/**
 * A small world around one process: two servers, up to three sentinels, the caller's client and a duplicate. Without
 * sentinels, an address moves to the new primary. `Play` stands for the adapter and the gate, and decides nothing.
 */
import type { Identity } from "../../../src/internal/redis/driver/server.js"
import * as Sentinels from "../../../src/internal/redis/sentinel/sentinelMachine.js"
import * as Replacement from "../../../src/internal/redis/userClients/replacementMachine.js"
import type { Decisions } from "./decisions.js"

export type Server = "A" | "B"

/** One that is not connected to the process may be dead, or have any view. */
interface Sentinel {
  readonly isConnected: boolean
  /** Its last answer, until it has been away for long. */
  readonly named: Server | undefined
}

export interface World {
  /** The primary is A, then B, then A again. */
  failovers: number
  /** Until then, a former primary accepts writes, and says that it is a primary. */
  isDemoted: boolean
  sentinels: ReadonlyArray<Sentinel>
  client: Server | undefined
  duplicate: Server | undefined
  /** Whether the gate lets commands through, on the connection in use. */
  isOpen: boolean
  /** Whether the client owes an answer to `INFO`. */
  isAsked: boolean
  heard: Sentinels.State
  policy: Replacement.State
  /** For the rules: whether the locks have worked at the present primary, in a world without sentinels. */
  hasArrived: boolean
  /** For the rules: whether the second failover came before most sentinels had told the process of the first. */
  isHasty: boolean
}

export const begin = (sentinels: number): World => ({
  failovers: 0,
  isDemoted: true,
  sentinels: Array.from({ length: sentinels }, () => ({ isConnected: false, named: undefined })),
  client: undefined,
  duplicate: undefined,
  isOpen: false,
  isAsked: false,
  // strangers.test.ts explores the sentinels that are not configured.
  heard: { ...Sentinels.initial, configured: ["0", "1", "2"] },
  policy: Replacement.initial,
  hasArrived: false,
  isHasty: false
})

const digits = new Map<unknown, number>()
const digitOf = (value: unknown): number => digits.get(value) ?? digits.set(value, digits.size).size - 1

/** The shipped decisions treat all sentinels alike, so worlds that differ only in their order have one key. */
export const keyOf = (world: World): string => {
  const { client, duplicate, failovers, hasArrived, heard, isAsked, isDemoted, isHasty, isOpen, policy } = world
  const sentinels = world.sentinels.map(({ isConnected, named }, i) =>
    digitOf(named) << 8 | digitOf(heard.answers[i]?.server) << 2 | +isConnected << 1 | +(heard.ahead === `${i}`)
  )
  return String.fromCharCode(
    failovers << 5 | +isDemoted << 4 | +isOpen << 3 | +isAsked << 2 | +hasArrived << 1 | +isHasty,
    digitOf(client) << 6 | digitOf(duplicate),
    digitOf(policy.phase) << 6 | digitOf(policy.trust),
    digitOf(policy.server?.runId) << 7 | digitOf(policy.server?.replicationIds[0]) << 1 | +!policy.server?.isReplica,
    ...sentinels.sort((a, b) => a - b)
  )
}

export const primaryOf = ({ failovers }: World): Server => failovers === 1 ? "B" : "A"

export const mostNamePrimary = (world: World): boolean =>
  world.sentinels.filter(({ named }) => named === primaryOf(world)).length > world.sentinels.length / 2

export const serverInUse = ({ client, duplicate, policy }: World): Server | undefined =>
  policy.phase === "Client" ? client : duplicate

const isReplica = (world: World, server: Server | undefined): boolean => world.isDemoted && server !== primaryOf(world)

/** Where locks are granted. */
export const locksAt = (world: World): Server | undefined =>
  world.isOpen && !isReplica(world, serverInUse(world)) ? serverInUse(world) : undefined

const identityOf = (world: World, server: Server): Identity => {
  const history = server === primaryOf(world) || world.isDemoted ? world.failovers : world.failovers - 1
  return { runId: server, replicationIds: [`${history}`, `${history - 1}`], isReplica: isReplica(world, server) }
}

/** Changes a copy of a world. A step that cannot happen there does nothing. */
export class Play {
  readonly world: World

  constructor(world: World, private readonly decisions: Decisions) {
    this.world = { ...world }
  }

  failOver(): void {
    const { world } = this
    // Only a replica can be promoted.
    if (!world.isDemoted || world.failovers === 2) return
    world.isHasty = world.failovers === 1 && !mostNamePrimary(world)
    world.failovers++
    world.isDemoted = world.hasArrived = false
  }

  demote(): void {
    this.world.isDemoted = true
  }

  sentinelAnswers(index: number, server: Server): void {
    if (!this.world.sentinels[index]!.isConnected) this.hearAnswer("Answered", index, server)
  }

  sentinelAnnounces(index: number): void {
    const { isConnected, named } = this.world.sentinels[index]!
    if (isConnected && named !== primaryOf(this.world)) this.hearAnswer("Changed", index, primaryOf(this.world))
  }

  sentinelDies(index: number): void {
    this.setSentinel(index, { isConnected: false })
  }

  sentinelStaysAway(index: number): void {
    const { isConnected, named } = this.world.sentinels[index]!
    if (isConnected || named === undefined) return
    this.setSentinel(index, { named: undefined })
    this.hear({ _tag: "Gone", sentinel: `${index}` })
  }

  clientConnects(server: Server): void {
    const { world } = this
    if (world.client !== undefined) return
    world.client = server
    this.apply({ _tag: "ClientConnected" })
  }

  clientCloses(): void {
    const { world } = this
    if (world.client === undefined) return
    world.client = undefined
    world.isAsked = false
    if (world.policy.phase === "Client") this.onClosed()
  }

  clientAnswers(): void {
    const { decisions, world, world: { client, heard } } = this
    if (!world.isAsked || client === undefined) return
    world.isAsked = false
    const opinion = decisions.opinionOf(heard, client)
    this.apply({ _tag: "ClientAnswered", server: identityOf(world, client), opinion })
  }

  pauseEnds(): void {
    const { phase } = this.world.policy
    if (phase === "Leaving") this.apply({ _tag: "Chosen", connection: "replacement" })
    if (phase === "Returning") this.apply({ _tag: "Chosen", connection: "original" })
  }

  duplicateConnects(server: Server): void {
    if (this.world.policy.phase !== "Connecting") return
    this.world.duplicate = server
    this.apply({ _tag: "Ready" })
  }

  duplicateFindsNoSentinel(): void {
    if (this.world.policy.phase === "Connecting") this.apply({ _tag: "Failed" })
  }

  duplicateCloses(): void {
    if (Replacement.isReplaced(this.world.policy)) this.onClosed()
  }

  /** The gate verifies a connection that is ready. `logsIn` matters only for a duplicate. */
  verify(logsIn: boolean): void {
    const { decisions, world } = this
    const server = serverInUse(world)
    if (server === undefined || world.isOpen) return
    if (decisions.opinionOfNew(world.heard, server, world.policy) === "Contradicted") return this.leaveDeposed()
    const isUsable = logsIn || world.policy.phase === "Client"
    const identity = isUsable ? identityOf(world, server) : undefined
    this.apply({ _tag: "Checked", server: identity, isUsable })
    if (world.policy.phase === "Rejected") return this.leave()
    if (identity?.isReplica) return this.leaveNoPrimary()
    this.apply({ _tag: "Verified" })
    world.isOpen = true
    world.hasArrived ||= world.sentinels.length === 0 && server === primaryOf(world)
  }

  /** A replica refuses it. */
  write(): void {
    if (this.world.isOpen && locksAt(this.world) === undefined) this.leaveNoPrimary()
  }

  leaveNoPrimary(): void {
    if (!this.hasConnection()) return
    this.apply({ _tag: "Unpinned" })
    this.leave()
  }

  leave(): void {
    if (this.hasConnection()) this.apply({ _tag: "Left" })
  }

  private hasConnection(): boolean {
    return this.world.policy.phase === "Client" || this.world.duplicate !== undefined
  }

  private onClosed(): void {
    this.disconnect()
    this.apply({ _tag: "Closed" })
  }

  private disconnect(): void {
    this.world.isOpen = false
    this.world.duplicate = undefined
  }

  private apply(event: Replacement.Event): void {
    const { decisions, world } = this
    world.isAsked ||= world.client !== undefined && decisions.asksClient(world.policy, event)
    world.policy = decisions.step(world.policy, event)
    if (world.policy.phase === "Leaving" || world.policy.phase === "Returning") this.disconnect()
  }

  private setSentinel(index: number, change: Partial<Sentinel>): void {
    this.world.sentinels = this.world.sentinels.map((one, i) => i === index ? { ...one, ...change } : one)
  }

  private hearAnswer(_tag: "Answered" | "Changed", index: number, server: Server): void {
    this.setSentinel(index, { isConnected: true, named: server })
    this.hear({ _tag, sentinel: `${index}`, answer: { voter: `${index}`, server } })
  }

  private hear(event: Sentinels.Event): void {
    const { decisions, world, world: { heard } } = this
    const server = serverInUse(world)
    world.heard = decisions.hear(heard, event)
    const leaves = server === undefined
      ? Sentinels.outdatesLookups(heard, event)
      : decisions.opinionOf(world.heard, server) === "Contradicted"
    if (leaves) this.leaveDeposed()
  }

  private leaveDeposed(): void {
    this.apply({ _tag: "Deposed" })
    if (this.world.policy.phase === "Client") this.leave()
    else if (this.world.duplicate !== undefined) this.onClosed()
  }
}

export type Move = readonly [name: string, run: (play: Play) => void]

/** All that can happen. A lookup can reach a sentinel that the process has not heard, and so lead to either server. */
export const movesOf = ({ failovers, sentinels }: World, primary: Server): ReadonlyArray<Move> => {
  const views: ReadonlyArray<Server> = failovers > 0 && sentinels.length > 0 ? ["A", "B"] : [primary]
  return [
    ["the replica is promoted", (play) => play.failOver()],
    ["the former primary becomes a replica", (play) => play.demote()],
    ...sentinels.flatMap((_, i): ReadonlyArray<Move> => [
      ...views.map((view): Move => [`sentinel ${i} first answers ${view}`, (play) => play.sentinelAnswers(i, view)]),
      [`sentinel ${i} announces ${primary}`, (play) => play.sentinelAnnounces(i)],
      [`sentinel ${i} dies`, (play) => play.sentinelDies(i)],
      [`sentinel ${i} stays away`, (play) => play.sentinelStaysAway(i)]
    ]),
    ...views.flatMap((view): ReadonlyArray<Move> => [
      [`the client connects to ${view}`, (play) => play.clientConnects(view)],
      [`the duplicate connects to ${view}`, (play) => play.duplicateConnects(view)]
    ]),
    ["the client closes", (play) => play.clientCloses()],
    ["the client answers", (play) => play.clientAnswers()],
    ["the pause ends", (play) => play.pauseEnds()],
    ["the duplicate finds no sentinel", (play) => play.duplicateFindsNoSentinel()],
    ["the duplicate closes", (play) => play.duplicateCloses()],
    ["the connection is verified", (play) => play.verify(true)],
    ["the duplicate cannot log in", (play) => play.verify(false)],
    ["the connection is silent", (play) => play.leave()],
    ["the connection gets READONLY or times out", (play) => play.leaveNoPrimary()]
  ]
}
