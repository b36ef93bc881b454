/** Asks servers for their map of the cluster, and acts on what membership.ts decides (R69, cluster membership). */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Schedule from "effect/Schedule"
import { BackendError } from "../../../DlockError.js"
import { defined } from "../../diagnostics/assert.js"
import { stacklessError } from "../../port/errors.js"
import * as Limits from "../../timing/limits.js"
import { sendPlain } from "../connection/call.js"
import { isForbidden, isNoCluster, isOccupied, slotUnassigned } from "../connection/classify.js"
import * as Link from "../connection/link.js"
import type { Address, Client, ClusterAccess, Connection, Endpoint } from "../driver/driver.js"
import type { NatMap } from "../driver/natMap.js"
import * as Servers from "../driver/server.js"
import type { Topology } from "../driver/slots.js"
import { readTopology } from "../driver/slots.js"
import type { Known, Standing } from "./membership.js"
import { adopt, standingOf } from "./membership.js"

/** The last map that counted. It belongs to the connection, because several layers can share that. */
const lastMaps = new WeakMap<ClusterAccess, Known>()

/** Keeps the replication IDs of a primary whose socket has counted. */
export const rememberPrimary = (cluster: ClusterAccess, name: string, { replicationIds }: Servers.Server): void => {
  const last = defined(lastMaps.get(cluster), "a primary is known from a map")
  lastMaps.set(cluster, { ...last, replicationIds: new Map(last.replicationIds).set(name, replicationIds) })
}

const objections = {
  Member: undefined,
  Foreign: stacklessError("it does not belong to the cluster that this process uses"),
  Empty: stacklessError("it knows no slots, so it has left its cluster or has not joined one yet")
} satisfies Record<Standing, Error | undefined>

const query = (client: Client): Promise<unknown> => client.call("cluster", "SLOTS")

const read = ({ options }: Client, reply: unknown): Topology | undefined => {
  const { host = "127.0.0.1", natMap }: Endpoint & { readonly natMap?: NatMap } = options
  return readTopology(reply, host, natMap)
}

/** A socket is checked only once, so a server that can answer later must get a new one. */
const ifOccupied = (error: unknown): Error | undefined => isOccupied(error) ? error : undefined

/** Judges a server that has refused to report its map. If nothing speaks against it, it is used anyway. */
const objectionAfter = async (refusal: unknown, client: Client): Promise<Error | undefined> => {
  if (isNoCluster(refusal)) return objections.Foreign
  if (!isForbidden(refusal)) return ifOccupied(refusal)
  return client.info().then((info) => Servers.isStandalone(info) ? objections.Foreign : undefined, ifOccupied)
}

/** Makes the gate compare the server of each new socket with a map. */
const checkedAgainst = (connection: Connection, last: () => Known | undefined): Connection => {
  const { client } = connection
  const onReply = async (reply: unknown): Promise<Error | undefined> => {
    const map = read(client, reply)
    if (map === undefined) return undefined
    const isInDoubt = standingOf(map, last()) === "Foreign"
    const server = isInDoubt ? await client.info().then(Servers.read, () => undefined) : undefined
    return objections[standingOf(map, last(), server?.replicationIds)]
  }
  const onError = async (error: unknown): Promise<Error | undefined> => {
    if (last() !== undefined) return objectionAfter(error, client)
    // Before the first map this is a mistake in the configuration, and calls should say so.
    return isNoCluster(error) ? error : undefined
  }
  return { ...connection, whyStranger: () => query(client).then(onReply, onError) }
}

/** The same connection, which now uses only members of the cluster. */
export const onlyMembers = (cluster: ClusterAccess, connection: Connection): Connection =>
  checkedAgainst(connection, () => lastMaps.get(cluster))

/** Asks once. A socket that has counted goes on counting, until its server knows no slots. */
const ask = (link: Link.Link, client: Client): Effect.Effect<Topology, BackendError> =>
  sendPlain(link, "cluster", {
    send: query,
    read: (reply) => {
      const map = read(client, reply)
      if (map !== undefined && standingOf(map, undefined) === "Member") return Effect.succeed(map)
      if (map !== undefined) link.leaveServer(objections.Empty)
      return Effect.fail(new BackendError({ operation: "cluster", ...slotUnassigned }))
    }
  })

const backoff = Schedule.min([
  Schedule.exponential(2 * Limits.clusterRetryMillis),
  Schedule.spaced(Limits.clusterRetryMillisMax)
])

export interface Search {
  readonly cluster: ClusterAccess
  /** The connection for slots, and its link. */
  readonly client: Client
  readonly link: Link.Link
  readonly commandTimeout: Duration.Duration
  readonly now: () => number
  /** Runs each time that this connection has failed to get a map. */
  readonly onFailure: (error: BackendError) => void
}

export interface Found {
  readonly map: Topology
  /** Whether it is the map of another cluster, which takes the place of the former one. */
  readonly isAfresh: boolean
}

/** Asks each configured address on a connection of its own. In the end any map counts, as for a new process. */
const askSeeds = ({ cluster, commandTimeout, now }: Search): Effect.Effect<Found, BackendError> => {
  const afreshAt = now() + Limits.startAfreshAfterMillis
  const last = () => now() < afreshAt ? lastMaps.get(cluster) : undefined
  const askSeed = (seed: Address) =>
    Effect.scoped(Effect.gen(function*() {
      const connection = checkedAgainst(yield* cluster.open("cluster", seed), last)
      // With `onServer`, the link asks for the replication IDs.
      const link = yield* Link.make(connection, commandTimeout, { purpose: "slots", onServer: constVoid })
      const map = yield* Effect.retry(ask(link, connection.client), backoff)
      return { map, isAfresh: standingOf(map, lastMaps.get(cluster), link.server()?.replicationIds) === "Foreign" }
    }))
  return Effect.delay(Effect.raceAll(cluster.seeds.map(askSeed)), Limits.askSeedsAfterMillis)
}

/** Searches until it has a map that counts. The former map and its addresses stay in use until then. */
export const findMap = (search: Search): Effect.Effect<Found> =>
  Effect.suspend(() => {
    const { client, cluster, link, onFailure } = search
    const askLink = ask(link, client).pipe(
      Effect.tapError((error) => Effect.sync(() => onFailure(error))),
      Effect.retry(backoff),
      Effect.map((map): Found => ({ map, isAfresh: false }))
    )
    // Before the first map, the link tries the configured addresses by itself.
    const found = lastMaps.has(cluster) ? Effect.race(askLink, askSeeds(search)) : askLink
    const remember = ({ isAfresh, map }: Found) =>
      Effect.sync(() => lastMaps.set(cluster, adopt(map, isAfresh ? undefined : lastMaps.get(cluster))))
    return Effect.tap(Effect.orDie(found), remember)
  })
