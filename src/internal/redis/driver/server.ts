/** Identifies the server that a connection leads to, by its answer to `INFO`. */

export interface Server {
  /** Identifies the server process. */
  readonly runId: string
  /** Identifies the server process and the history of its data. Changes with a restart and with a promotion. */
  readonly id: string
  /** The replication IDs of its data: the current one, and the one from before its last promotion. */
  readonly replicationIds: ReadonlyArray<string>
  readonly isReplica: boolean
  /** Whether the server belongs to a cluster. */
  readonly isClustered: boolean
  readonly isSentinel: boolean
  /** What the server's clock showed, in milliseconds. Redis before 6.2 does not report it. */
  readonly millis: number | undefined
  /** The name and version of the software. */
  readonly version: string
  /** The policy by which the server may evict locks when it runs out of memory. Undefined if it evicts nothing. */
  readonly evictsBy: string | undefined
  /** Whether it may evict, but does not say by which policy. */
  readonly hidesPolicy: boolean
}

export type Identity = Pick<Server, "runId" | "replicationIds" | "isReplica">

/** Returns `undefined` if the server did not identify itself. */
export const read = (info: unknown): Server | undefined => {
  if (typeof info !== "string") return undefined
  const field = (name: string): string | undefined => new RegExp(`^${name}:(\\S+)`, "m").exec(info)?.[1]
  const runId = field("run_id")
  if (runId === undefined) return undefined
  const micros = Number(field("server_time_usec"))
  const [policy, valkey] = [field("maxmemory_policy"), field("valkey_version")]
  // A service that does not show its limit still has one.
  const mayEvict = policy !== "noeviction" && field("maxmemory") !== "0"
  const mode = field("redis_mode") ?? field("server_mode")
  return {
    runId,
    id: `${runId} ${field("master_replid") ?? ""}`,
    // An ID of zeros stands for none.
    replicationIds: [field("master_replid"), field("master_replid2")].flatMap((id) =>
      id && /[^0]/.test(id) ? [id] : []
    ),
    isReplica: field("role") === "slave",
    isClustered: mode === "cluster",
    isSentinel: mode === "sentinel",
    millis: micros > 0 ? Math.floor(micros / 1_000) : undefined,
    version: valkey === undefined ? `Redis ${field("redis_version") ?? ""}` : `Valkey ${valkey}`,
    evictsBy: mayEvict ? policy : undefined,
    hidesPolicy: mayEvict && policy === undefined
  }
}

/** Whether the server says that it belongs to no cluster. A proxy may report no mode at all. */
export const isStandalone = (info: unknown): boolean =>
  typeof info === "string" && /^(?:redis|server)_mode:standalone/m.test(info)

/** Whether `server` is the same process as `former`, or has replicated its data. False if either is unknown. */
export const hasDataOf = (former: Identity | undefined, server: Identity | undefined): boolean =>
  former !== undefined && server !== undefined &&
  (server.runId === former.runId || server.replicationIds.some((id) => former.replicationIds.includes(id)))

/**
 * Whether they are certainly two primaries that have never shared their data. A promoted one does not count: a primary
 * changes its replication ID for its first replica, so an old answer to `INFO` may not show that they are related.
 */
export const areUnrelatedPrimaries = (one: Server, other: Server): boolean =>
  !hasDataOf(one, other) &&
  [one, other].every(({ isClustered, isReplica, replicationIds }) =>
    !isClustered && !isReplica && replicationIds.length === 1
  )

/** Like `hasDataOf`, but false for the server that `former` has taken over from. */
export const continues = (former: Identity | undefined, server: Identity | undefined): boolean =>
  hasDataOf(former && { ...former, replicationIds: former.replicationIds.slice(0, 1) }, server)

/**
 * Returns a callback for each time a connection has identified its server. If the server is unknown or differs from the
 * last one, the callback samples the server's clock again and calls `onChange` (R41, server changes). The first server
 * is not a change.
 */
export const watch = (
  clock: {
    readonly forget: () => void
    readonly learn: (serverMillis: number, sentAt: number, receivedAt: number) => void
  },
  onServer: (server: Server) => void,
  onChange: () => void
): (server: Server | undefined, sentAt: number, answeredAt: number) => void => {
  let known: { readonly id: string | undefined } | undefined
  return (server, sentAt, answeredAt) => {
    const hasChanged = known !== undefined && (server === undefined || server.id !== known.id)
    known = { id: server?.id }
    if (server !== undefined) onServer(server)
    if (hasChanged) clock.forget()
    if (server?.millis !== undefined) clock.learn(server.millis, sentAt, answeredAt)
    if (hasChanged) onChange()
  }
}

/**
 * Why the servers of a quorum are not independent, if this is known. `server` is undefined until the server has been
 * reached.
 */
export const whyNotIndependent = (
  servers: ReadonlyArray<{ readonly name: string; readonly server: Server | undefined }>
): string | undefined => {
  const names = new Map<string, string>()
  for (const { name, server } of servers) {
    if (server === undefined) continue
    const other = names.get(server.runId)
    if (other !== undefined) return `${other} and ${name} are one server. A quorum needs independent ones`
    names.set(server.runId, name)
    if (server.isReplica) return `${name} is a replica. A quorum needs independent primaries`
    if (server.isClustered) return `${name} is one server of a cluster. A quorum needs independent ones`
  }
  return undefined
}
