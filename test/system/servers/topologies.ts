/**
 * Test topologies: a primary with replicas, the same with sentinels, and a cluster. Each lives as long as a scope, on
 * free ports of 127.0.0.1. `startRedis` starts every server, so a test can freeze, kill and restart each one.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Redis as Client } from "ioredis"
import { execFile } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { promisify } from "node:util"
import { slotOf } from "../../../src/internal/redis/driver/slots.js"
import { onProcessEnd } from "../../support/children.js"
import type { Certificate, RedisServer, RedisServerOptions } from "../../support/redisServer.js"
import { redisWith } from "../../support/redisServer.js"
import { ensureTool } from "../../support/tools.js"
import { waitFor } from "../../support/until.js"

/** Queries one server, whatever its role. An error reply becomes a defect. */
export const ask = <A>(
  { tls, url }: Pick<RedisServer, "url" | "tls">,
  question: (client: Client) => Promise<A>
): Effect.Effect<A> =>
  Effect.promise(async () => {
    const options = { lazyConnect: true, enableReadyCheck: false, retryStrategy: () => null }
    const client = new Client(url, tls === undefined ? options : { ...options, tls: { ca: tls.ca } })
    client.on("error", () => {})
    try {
      await client.connect()
      return await question(client)
    } finally {
      client.disconnect()
    }
  })

const times = <A, R>(count: number, effect: Effect.Effect<A, never, R>): Effect.Effect<ReadonlyArray<A>, never, R> =>
  Effect.all(Array.from({ length: count }, () => effect), { concurrency: 3 })

/** Removes the delay before a replica gets its data. */
const quickSync = ["--repl-diskless-sync-delay", "0"]

/** Waits until the replica is in sync with its primary. */
export const untilFollowing = (replica: RedisServer): Effect.Effect<unknown> =>
  ask(replica, (client) => waitFor(async () => /master_link_status:up/.test(await client.info("replication")), 60_000))

/** Makes the server a replica of the primary, and waits until it is in sync. */
export const follow = (replica: RedisServer, primary: RedisServer): Effect.Effect<unknown> =>
  Effect.andThen(ask(replica, (client) => client.replicaof("127.0.0.1", primary.port)), untilFollowing(replica))

/** Waits until a process has polled this server, and not only the one from which it has its data (R42). */
export const untilWatched = (server: RedisServer): Effect.Effect<unknown> =>
  ask(server, (client) =>
    waitFor(async () => {
      const [note] = await client.keys("dlock:server*")
      const run = note && (await client.hget(note, "age"))?.split(" ")[0]
      return (await client.info("server")).includes(`run_id:${run}\r`)
    }, 10_000))

/** The replica gets what was written so far, and nothing more. */
export const cutOffReplica = (primary: RedisServer): Effect.Effect<void> =>
  ask(primary, async (client) => {
    await client.set("{b}written", "")
    await waitFor(() => client.wait(1, 1_000))
    await client.call("ACL", "SETUSER", "default", "-psync", "-sync")
    await client.call("CLIENT", "KILL", "TYPE", "replica")
  })

/** The hosts of a URL that leads to several servers. */
export const addressesOf = (servers: ReadonlyArray<RedisServer>): string =>
  servers.map(({ port }) => `127.0.0.1:${port}`).join()

export interface Replicated {
  readonly primary: RedisServer
  readonly replicas: ReadonlyArray<RedisServer>
}

export interface ReplicatedOptions extends RedisServerOptions {
  /** Defaults to 1. */
  readonly replicas?: number
  /** How each replica differs from the primary. */
  readonly replicaOptions?: RedisServerOptions
}

/** A primary with replicas that are in sync. */
export const replicated = (
  { replicaOptions = {}, replicas: count = 1, ...options }: ReplicatedOptions = {}
): Effect.Effect<Replicated, never, Scope.Scope> =>
  Effect.gen(function*() {
    const args = [...quickSync, ...options.args ?? []]
    const primary = yield* redisWith({ ...options, args })
    const replicas = yield* times(count, redisWith({ ...options, args, ...replicaOptions }))
    yield* Effect.forEach(replicas, (replica) => follow(replica, primary), { discard: true })
    return { primary, replicas }
  })

export const certificateFor = (name: string): Effect.Effect<Certificate, never, Scope.Scope> =>
  Effect.flatMap(folder, (dir) =>
    Effect.promise(async () => {
      const [file, keyFile] = [path.join(dir, "certificate.pem"), path.join(dir, "key.pem")]
      await promisify(execFile)(ensureTool("openssl"), [
        ...["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"],
        ...["-subj", "/CN=test", "-addext", `subjectAltName=${name}`, "-keyout", keyFile, "-out", file]
      ])
      return { file, keyFile, ca: fs.readFileSync(file, "utf8") }
    }))

/** For servers that speak TLS. */
export const certificate = Effect.suspend(() => certificateFor("IP:127.0.0.1"))

/** A temporary folder. It is removed when the scope closes or this process exits. */
export const folder: Effect.Effect<string, never, Scope.Scope> = Effect.map(
  Effect.acquireRelease(
    Effect.sync(() => {
      const dir = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-files-"))
      const remove = () => fs.rmSync(dir, { recursive: true, force: true })
      const forget = onProcessEnd(remove)
      return { dir, remove, forget }
    }),
    ({ forget, remove }) =>
      Effect.sync(() => {
        forget()
        remove()
      })
  ),
  ({ dir }) => dir
)

export interface Watched extends Replicated {
  /** The name under which the sentinels know the primary. */
  readonly name: string
  readonly sentinels: ReadonlyArray<RedisServer>
}

export interface WatchedOptions extends ReplicatedOptions {
  /** Defaults to 3, of which a majority decides. */
  readonly sentinels?: number
  /** How long the primary must be silent to count as down. Defaults to 500. */
  readonly downAfterMillis?: number
  /** More arguments for each sentinel. */
  readonly sentinelArgs?: ReadonlyArray<string>
}

const name = "locks"

/** A primary with replicas, and sentinels that know all of them and each other. */
export const watched = (
  { downAfterMillis = 500, sentinelArgs = [], sentinels: count = 3, ...options }: WatchedOptions = {}
): Effect.Effect<Watched, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { primary, replicas } = yield* replicated(options)
    const sentinel = Effect.gen(function*() {
      const dir = yield* folder
      const file = path.join(dir, "sentinel.conf")
      const settings = [
        `monitor ${name} 127.0.0.1 ${primary.port} ${Math.floor(count / 2) + 1}`,
        `down-after-milliseconds ${name} ${downAfterMillis}`,
        // If two sentinels start an election at once, they retry after twice this time.
        `failover-timeout ${name} 2000`
      ]
      fs.writeFileSync(file, settings.map((setting) => `sentinel ${setting}\n`).join(""))
      return yield* redisWith({ dir, tls: options.tls, args: [file, "--sentinel", ...sentinelArgs] })
    })
    const sentinels = yield* times(count, sentinel)
    const knows = (found: Record<string, string>): boolean =>
      found["num-slaves"] === String(replicas.length) && found["num-other-sentinels"] === String(count - 1)
    yield* Effect.forEach(
      sentinels,
      (one) => ask(one, (client) => waitFor(() => primaryBy(client), 20_000, knows)),
      { discard: true }
    )
    return { name, primary, replicas, sentinels }
  })

/** What a sentinel reports about the primary. */
const primaryBy = async (sentinel: Client): Promise<Record<string, string>> => {
  const reply = await sentinel.call("SENTINEL", "MASTER", name)
  // SAFETY: the reply alternates between names and values.
  const words = Array.isArray(reply) ? reply as ReadonlyArray<string> : Object.entries(reply as object).flat()
  return Object.fromEntries(words.flatMap((word, i) => i % 2 === 0 ? [[word, words[i + 1]!]] : []))
}

export interface Clustered {
  readonly primaries: ReadonlyArray<RedisServer>
  /** The first replicates the first primary, and so on. */
  readonly replicas: ReadonlyArray<RedisServer>
}

const slotsCount = 16_384

/** Three primaries with a third of the slots each, and a replica each. */
export const clustered = (options: RedisServerOptions = {}): Effect.Effect<Clustered, never, Scope.Scope> =>
  Effect.gen(function*() {
    const args = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000", ...quickSync, ...options.args ?? []]
    const nodes = yield* times(6, redisWith({ ...options, args }))
    const [primaries, replicas] = [nodes.slice(0, 3), nodes.slice(3)]
    const ids = yield* Effect.forEach(nodes, (node) => ask(node, (client) => client.call("CLUSTER", "MYID")))
    const firstSlot = (index: number): number => Math.ceil(index * slotsCount / primaries.length)
    yield* Effect.forEach(nodes, (node, index) =>
      ask(node, async (client) => {
        // Otherwise two nodes may claim the same epoch, and take a while to agree.
        await client.call("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
        if (index >= primaries.length) return
        const [from, to] = [firstSlot(index), firstSlot(index + 1)]
        await client.call("CLUSTER", "ADDSLOTS", ...Array.from({ length: to - from }, (_, i) => from + i))
      }), { discard: true })
    // Redis abandons a handshake after the node timeout, which a busy machine can exceed, and never begins it again.
    const meetAll = async (client: Client): Promise<boolean> => {
      const known = String(await client.call("CLUSTER", "NODES")).trim().split("\n")
      const unknown = nodes.filter((_, index) => !known.some((line) => line.startsWith(String(ids[index]))))
      for (const { port } of unknown) await client.call("CLUSTER", "MEET", "127.0.0.1", port)
      return unknown.length === 0 && known.length === nodes.length && known.every((line) => / connected/.test(line))
    }
    yield* Effect.forEach(nodes, (node) => ask(node, (client) => waitFor(() => meetAll(client), 20_000)))
    yield* Effect.forEach(replicas, (replica, index) =>
      Effect.andThen(
        ask(replica, (client) => client.call("CLUSTER", "REPLICATE", String(ids[index]))),
        untilFollowing(replica)
      ))
    const isWell = async (client: Client): Promise<boolean> =>
      /cluster_state:ok/.test(String(await client.call("CLUSTER", "INFO")))
    yield* Effect.forEach(nodes, (node) => ask(node, (client) => waitFor(() => isWell(client), 20_000)))
    return { primaries, replicas }
  })

/** A cluster of one server. Like an endpoint in front of shards, it has all keys but refuses a script on two slots. */
export const oneEndpoint: Effect.Effect<RedisServer, never, Scope.Scope> = Effect.gen(function*() {
  // A server without peers does not learn its own address.
  const server = yield* redisWith({ args: ["--cluster-enabled", "yes", "--cluster-announce-ip", "127.0.0.1"] })
  yield* ask(server, async (client) => {
    await client.call("CLUSTER", "ADDSLOTS", ...Array.from({ length: slotsCount }, (_, slot) => slot))
    await waitFor(async () => /cluster_state:ok/.test(String(await client.call("CLUSTER", "INFO"))), 20_000)
  })
  return server
})

/** Deletes keys of one slot. */
export const forget = ({ primaries }: Clustered, keys: ReadonlyArray<string>): Effect.Effect<unknown> => {
  const owner = primaries[Math.floor(slotOf(keys[0] ?? "") * primaries.length / slotsCount)]!
  return ask(owner, (client) => client.del(...keys))
}

/** How many slots move at a time. Valkey waits for the replicas with each step. */
const movesTogether = 10

/** Moves slots with all their keys, as `redis-cli --cluster reshard` does. */
export const moveSlots = (
  from: RedisServer,
  to: RedisServer,
  slots: ReadonlyArray<number>
): Effect.Effect<void> => {
  const parts = Array.from({ length: movesTogether }, (_, i) => slots.filter((_, at) => at % movesTogether === i))
  return Effect.forEach(parts, (part) => moveInTurn(from, to, part), { concurrency: movesTogether, discard: true })
}

/** Begins to move a slot, and never finishes. The server then refuses commands for keys that it does not have. */
export const stallSlot = (from: RedisServer, to: RedisServer, slot: number): Effect.Effect<void> =>
  Effect.flatMap(
    ask(to, (target) => target.cluster("MYID")),
    (id) => ask(from, async (source) => void await source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", id))
  )

/** Moves all keys of a slot that the other server is importing. */
export const moveKeys = async (source: Client, to: RedisServer, slot: number): Promise<void> => {
  for (;;) {
    const keys = await source.cluster("GETKEYSINSLOT", slot, 100)
    if (keys.length === 0) return
    await source.migrate("127.0.0.1", to.port, "", 0, 5_000, "KEYS", ...keys)
  }
}

const moveInTurn = (
  from: RedisServer,
  to: RedisServer,
  slots: ReadonlyArray<number>
): Effect.Effect<void> =>
  ask(from, (source) =>
    Effect.runPromise(ask(to, async (target) => {
      const [sourceId, targetId] = [await source.cluster("MYID"), await target.cluster("MYID")]
      for (const slot of slots) {
        await target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", sourceId)
        await source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", targetId)
        await moveKeys(source, to, slot)
        for (const one of [target, source]) await one.call("CLUSTER", "SETSLOT", slot, "NODE", targetId)
      }
    })))
