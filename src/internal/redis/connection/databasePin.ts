/**
 * Pins the locks to the server and database of a caller's client, and verifies that a replacement connection sees the
 * same data (R53, verified replacements). The options of the client are not enough for that, because the program may
 * have selected another database, and because an address can lead to another server.
 */
import type { Client, Pin } from "../driver/driver.js"
import * as Distrust from "./distrust.js"
import type { Failure } from "./failure.js"
import type { Server } from "./server.js"
import * as Servers from "./server.js"
import * as Tags from "./tags.js"

/** An adapter that can replace the caller's connection by one of its own. */
export interface ReplaceableClient extends Client {
  /** Whether commands go to a replacement. */
  readonly isReplaced: boolean
  /** Selects a database on the replacement. */
  readonly moveTo: (database: number) => Promise<unknown>
}

/**
 * Returns the database of the connection: the one whose size changes when the script adds a key. This needs only the
 * minimal ACL, and leaves no data. A full Redis accepts it, because it begins with a delete (R8, failure isolation).
 */
const findDatabase = Tags.wrap(`redis.call("DEL", KEYS[1])
local before = redis.call("INFO", "keyspace")
redis.call("HSET", KEYS[1], "", "")
local after = redis.pcall("INFO", "keyspace")
redis.call("DEL", KEYS[1])
for size, database in string.gmatch(after, "(db(%d+):keys=%d+,)") do
  if not string.find(before, size, 1, true) then return database end
end`)

/** The database that a connection is in, or why it could not be found. */
type Found = number | "Unknown" | "OutOfSync"

const foundIn = (tag: string, reply: unknown, digits: RegExp): Found => {
  if (reply === Tags.queued) return "Unknown"
  if (!Tags.has(tag, reply)) return "OutOfSync"
  const [, database] = digits.exec(String(reply[1])) ?? []
  return database === undefined ? "Unknown" : Number(database)
}

export class DatabasePin implements Pin {
  /** The database of the caller's client, from its first connection that revealed it. */
  private database: number | undefined
  /** The server of the caller's connection. */
  private server: Server | undefined
  /** Whether the caller's connection may still be at the primary, so that a replacement must lead to the same data. */
  private isServerPinned = true
  /** Whether the current connection has failed the check. */
  private hasFailed = false
  /** How many connections in a row have failed it. */
  private failures = 0
  /** How many scripts were answered while the database was unknown. */
  private replies = 0

  constructor(private readonly client: ReplaceableClient) {}

  /**
   * The caller's connection is closed, or has been unusable for `commandTimeout`, or its server is not a primary. A
   * replacement may now follow the address to any server, as a new connection of the client would (R41, server
   * changes).
   */
  unpinServer(): void {
    this.isServerPinned = false
  }

  /**
   * Called when the adapter leaves a connection. If a replacement has failed the check, the adapter reverts to the
   * caller's connection, which may have recovered. `attempt` drives the backoff.
   */
  leave(): { readonly reverts: boolean; readonly attempt: number } {
    const reverts = this.hasFailed && this.client.isReplaced
    this.hasFailed = false
    return { reverts, attempt: this.failures + 1 }
  }

  /**
   * Resolves to the reason why the current connection must not be used, or to `undefined` if it may. `identity` is its
   * answer to `INFO`. The ACL allows keys that begin with `prefix`. The result means nothing if the connection has
   * closed meanwhile.
   */
  async check(prefix: string, identity: Promise<Server | undefined>): Promise<Failure | undefined> {
    const { client } = this
    const { isReplaced } = client
    const isCurrent = this.watchConnection()
    let found = await this.find(prefix, isCurrent)
    const server = await identity
    const { database } = this
    if (isReplaced && database !== undefined && typeof found === "number" && found !== database && isCurrent()) {
      found = await client.moveTo(database).then(() => this.find(prefix, isCurrent), () => found)
    }
    if (!isCurrent()) return undefined
    const failure = found === "OutOfSync"
      ? Distrust.outOfSync(client)
      : isReplaced
      ? this.checkReplacement(found, server)
      : this.checkOriginal(found, server)
    // Each layer on the client checks the connection. Waiting for the caller's connection takes time by itself, and a
    // backoff on top of that would delay the recovery beyond `commandTimeout`.
    const awaitsOriginal = isReplaced && this.isServerPinned
    if (!this.hasFailed && !awaitsOriginal) this.failures = failure === undefined ? 0 : this.failures + 1
    this.hasFailed ||= failure !== undefined
    return failure
  }

  /**
   * Redis may have refused to reveal the database only for a while, and without it no replacement can be verified. So
   * this asks again now that scripts run, but at doubling intervals, because some servers never reveal it.
   */
  onScriptReply(prefix: string): void {
    if (this.database !== undefined || this.client.isReplaced || !Number.isInteger(Math.log2(++this.replies))) return
    const isCurrent = this.watchConnection()
    void this.find(prefix, isCurrent).then((found) => {
      if (typeof found === "number" && isCurrent()) this.database ??= found
    })
  }

  /** Returns a function that says whether the present connection is still in use. */
  private watchConnection(): () => boolean {
    const { client, client: { stream } } = this
    return () => client.stream === stream && client.status === "ready"
  }

  private checkOriginal(found: number | "Unknown", server: Server | undefined): Failure | undefined {
    this.server = server
    this.isServerPinned = true
    if (found === "Unknown") return undefined
    this.database ??= found
    // A client forgets a SELECT that was sent as a raw command when it connects again.
    return found === this.database ? undefined : this.wrongDatabase(found)
  }

  private checkReplacement(found: number | "Unknown", server: Server | undefined): Failure | undefined {
    // The gate leaves a replica by itself, and looks for the primary (R40, primaries only).
    if (server?.isReplica && !this.isServerPinned) return undefined
    if (this.database === undefined || found === "Unknown") {
      return Distrust.unverified(this.client, "Redis has not shown that it is in the database of your client")
    }
    if (found !== this.database) return this.wrongDatabase(found)
    if (this.isServerPinned && !Servers.hasDataOf(this.server, server)) {
      return Distrust.unverified(this.client, "it does not lead to the server of your client, or to a replica of that")
    }
    this.unpinServer()
    return undefined
  }

  private wrongDatabase(found: number): Failure {
    return Distrust.unverified(
      this.client,
      `it is in database ${found}, and the locks are in database ${this.database}`
    )
  }

  /** A replica refuses the script, and so do servers without `INFO` in scripts. They may allow `CLIENT INFO`. */
  private async find(prefix: string, isCurrent: () => boolean): Promise<Found> {
    const { client } = this
    const [first, second] = [Tags.next(), Tags.next()]
    const unknown = (): Found => "Unknown"
    const found = await client.eval(findDatabase, 1, `${prefix}:probe:${first}`, first)
      .then((reply) => foundIn(first, reply, /^(\d+)$/), unknown)
    if (found !== "Unknown" || !isCurrent()) return found
    return Tags.withEcho(client, second, client.call("client", "INFO"))
      .then((reply) => foundIn(second, reply, / db=(\d+) /), unknown)
  }
}
