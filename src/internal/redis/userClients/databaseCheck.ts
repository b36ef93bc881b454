/** Keeps the connections of a caller's client in one database (R53, verified replacements). */
import { isDenied } from "../connection/classify.js"
import type { Failure } from "../connection/classify.js"
import * as Distrust from "../connection/distrust.js"
import { explain } from "../connection/errorText.js"
import { probeKeyOf } from "../connection/probeKey.js"
import * as Tags from "../connection/tags.js"
import type { Client } from "../driver/driver.js"
import { databaseOf } from "../driver/driver.js"
import type { Found } from "./findDatabase.js"
import { findDatabase } from "./findDatabase.js"

/** Selects a database on the replacement. */
export type MoveTo = (database: number) => Promise<unknown>

/** Returns a function that says whether the present connection is still in use. */
export const watchConnection = (client: Client): () => boolean => {
  const { stream } = client
  return () => client.stream === stream && client.status === "ready"
}

/** For a client that keeps no record of its database. Each check resolves to what is wrong with the connection. */
export class DatabaseCheck {
  /** The database of the locks, from the first connection of the client that revealed it. */
  database: number | undefined
  /** How many scripts were answered while the database was unknown. */
  private replies = 0

  constructor(protected readonly client: Client, protected readonly moveTo: MoveTo) {}

  async ofClient(prefix: string): Promise<Failure | undefined> {
    const isCurrent = watchConnection(this.client)
    const found = await this.find(prefix)
    if (found === "Unknown" || !isCurrent()) return undefined
    if (found !== "OutOfSync") this.database ??= found
    // A client forgets a SELECT that was sent as a raw command when it connects again.
    return this.compare(found)
  }

  async ofReplacement(prefix: string): Promise<Failure | undefined> {
    const isCurrent = watchConnection(this.client)
    const found = await this.find(prefix)
    const { database } = this
    const mustMove = database !== undefined && typeof found === "number" && found !== database && isCurrent()
    return this.compare(mustMove ? await this.moveTo(database).then(() => this.find(prefix), () => found) : found)
  }

  /**
   * Redis may have refused to reveal the database only for a while, and without it no replacement can be verified. So
   * this asks again now that scripts run, but at doubling intervals, because some servers never reveal it.
   */
  onScriptReply(prefix: string): void {
    if (this.database === undefined && Number.isInteger(Math.log2(++this.replies))) void this.ofClient(prefix)
  }

  protected find(prefix: string): Promise<Found> {
    return findDatabase(this.client, prefix, watchConnection(this.client))
  }

  private compare(found: Found): Failure | undefined {
    const { client, database } = this
    if (found === database) return undefined
    if (found === "OutOfSync") return Distrust.outOfSync(client)
    return database === undefined || found === "Unknown"
      ? Distrust.unverified(client, "Redis has not shown that it is in your client's database")
      : Distrust.unverified(client, `it is in database ${found}, and the locks are in database ${database}`)
  }
}

/**
 * For ioredis, whose record of its database can miss a raw `SELECT`. That matters only if the record says 0, because
 * connection/verification.ts selects any other database itself. If the server does not tell, the record is trusted.
 */
export class RecordedDatabaseCheck extends DatabaseCheck {
  constructor(client: Client, moveTo: MoveTo, private readonly recorded: number) {
    super(client, moveTo)
    if (recorded !== 0) this.database = recorded
  }

  override async ofReplacement(prefix: string): Promise<Failure | undefined> {
    const { client, recorded, database = recorded } = this
    const refused = (error: unknown) => Distrust.unverified(client, `Redis refuses it: ${explain(error)}`)
    // ioredis continues in database 0 if the server refuses the `SELECT` of its handshake.
    if (database !== recorded) return this.moveTo(database).then(() => undefined, refused)
    // The program may have logged its client in by hand.
    return this.echo(prefix).then(() => undefined, (error) => isDenied(error) ? refused(error) : undefined)
  }

  protected override async find(prefix: string): Promise<Found> {
    // connection/verification.ts deals with a switch that the client has recorded.
    const saysZero = () => this.recorded === 0 && databaseOf(this.client) === 0
    if (!saysZero()) return this.echo(prefix).catch(() => "Unknown")
    const found = await super.find(prefix)
    return saysZero() ? found : "Unknown"
  }

  private async echo(prefix: string): Promise<Found> {
    const tag = Tags.next()
    const reply = await Tags.withEcho(this.client, probeKeyOf(prefix), tag, async () => {})
    return reply === Tags.queued || Tags.has(tag, reply) ? "Unknown" : "OutOfSync"
  }
}
