/**
 * Runs replacementMachine.ts for a caller's client: turns what the gate and the adapter report into its events, and
 * keeps the times and texts that go with them.
 */
import type { Failure } from "../connection/classify.js"
import * as Distrust from "../connection/distrust.js"
import { probeKeyOf } from "../connection/probeKey.js"
import type { Client, Policy } from "../driver/driver.js"
import type { Server } from "../driver/server.js"
import type { DatabaseCheck } from "./databaseCheck.js"
import { watchConnection } from "./databaseCheck.js"
import * as Machine from "./replacementMachine.js"

export class ReplacementPolicy implements Policy {
  reason = "the previous one could not be used"
  unusableSince = Infinity
  /** A key under the prefix of a layer, for the probes of an adapter, which does not know its layers. */
  probeKey: string | undefined
  private state = Machine.initial
  /** For the backoff: how many connections in a row have failed the check or led to a replica, and the last of them. */
  private failures: { readonly count: number; readonly stream?: unknown } = { count: 0 }

  /** `askClient` leads to the event `ClientAnswered`, if the caller's client works. */
  constructor(
    private readonly client: Client,
    private readonly databases: DatabaseCheck,
    private readonly askClient?: () => void
  ) {}

  get isReplaced(): boolean {
    return Machine.isReplaced(this.state)
  }

  get isReturning(): boolean {
    return this.state.phase === "Returning"
  }

  apply(event: Machine.Event): void {
    const asks = Machine.asksClient(this.state, event)
    this.state = Machine.step(this.state, event)
    if (asks && !this.isReturning) this.askClient?.()
  }

  // ------------------------------------------------------------------------------------------ what the adapter reports

  /** Returns the number of the next attempt, for its backoff. */
  leave(): number {
    this.apply({ _tag: "Left" })
    return this.failures.count + 1
  }

  use(connection: "original" | "replacement"): void {
    this.apply({ _tag: "Chosen", connection })
  }

  onClosed(): void {
    this.apply({ _tag: "Closed" })
  }

  // --------------------------------------------------------------------------------------------- what the gate reports

  onAbandoned(reason: string): void {
    this.reason = reason
  }

  onNoPrimary(reason: string): void {
    this.reason = reason
    this.apply({ _tag: "Unpinned" })
    this.unusableSince = Infinity
  }

  onUnusable(since: number): void {
    if (!this.isReplaced) this.unusableSince = Math.min(this.unusableSince, since)
  }

  onTimeout(): void {
    if (!this.isReplaced) this.apply({ _tag: "Unpinned" })
    this.unusableSince = Infinity
  }

  onVerifying(now: number, timeoutMillis: number): void {
    this.apply({ _tag: "Ready" })
    // A connection that is out of step keeps answering, so it would never time out.
    if (now >= this.unusableSince + timeoutMillis) this.apply({ _tag: "Unpinned" })
  }

  onVerified(): void {
    this.apply({ _tag: "Verified" })
  }

  onScriptReply(prefix: string): void {
    if (!this.isReplaced) this.databases.onScriptReply(prefix)
  }

  async check(prefix: string, identity: Promise<Server | undefined>): Promise<Failure | undefined> {
    const { client, client: { stream }, databases, isReplaced } = this
    this.probeKey = probeKeyOf(prefix)
    const isCurrent = watchConnection(client)
    const unusable = await (isReplaced ? databases.ofReplacement(prefix) : databases.ofClient(prefix))
    const server = await identity
    if (!isCurrent()) return undefined
    this.apply({ _tag: "Checked", server, isUsable: unusable === undefined })
    const { phase, trust } = this.state
    const failure = phase === "Rejected" ? unusable ?? otherServer(client, server) : isReplaced ? undefined : unusable
    // Each layer on the client checks the connection. Waiting for the caller's connection takes time by itself, and a
    // backoff on top of that would delay the recovery beyond `commandTimeout`.
    const awaitsClient = isReplaced && trust === "Pinned"
    if (stream !== this.failures.stream && !awaitsClient) {
      this.failures = failure || server?.isReplica ? { count: this.failures.count + 1, stream } : { count: 0 }
    }
    if (failure === undefined) this.unusableSince = Infinity
    return failure
  }
}

const otherServer = (client: Client, server: Server | undefined): Failure =>
  Distrust.unverified(
    client,
    server === undefined
      ? "Redis has not shown in `INFO` that it is your client's server"
      : "it does not lead to your client's server or one of its replicas"
  )
