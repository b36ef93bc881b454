/**
 * Serves repeated hits without a script (R89, tracked hits). Redis reports on the connection for commands when a tracked key
 * changes. So the reply to a `TIME` there proves that all earlier changes are known, and it gives each outcome its age.
 */
import { BackendError } from "../../../DlockError.js"
import type { CacheAnswer, CacheRequest, Found, RecheckRequest } from "../../port/flightStore.js"
import * as Key from "../../port/key.js"
import { detached } from "../../runtime/background.js"
import type { Failure } from "../connection/classify.js"
import type { Link } from "../connection/link.js"
import { probeKeyOf } from "../connection/probeKey.js"
import type { Client, Reports } from "../driver/driver.js"
import type { Soon } from "../sending/outbox.js"
import type { ScriptServer } from "../sending/scriptServer.js"
import { serverMillisOf } from "../sending/serverQueries.js"

export interface Options {
  readonly link: Link
  readonly server: ScriptServer
  readonly reports: Reports
  readonly prefix: string
  readonly probeKey: () => string
  readonly now: () => number
  readonly soon: Soon
}

/** A key that Redis tracks for this connection. A report ends that, and deletes the entry. */
interface Entry {
  isConfirmed: boolean
  /** Since the last script. */
  hits: number
  /** What a script has found since, and the local time at which that was asked for. */
  cached?: { readonly run: string; readonly keepMillis: number; readonly finishedAt: number; readonly readAt: number }
}

/** Redis's eviction sees only scripts. So one reads a popular outcome each second, and any other every ten. */
const isScriptDue = (millis: number, hits: number): boolean => millis >= (hits >= 200 ? 1_000 : 10_000)

/** Redis tracks a key until it changes or expires, and no command ends that. */
const entriesMax = 20_000

/** Larger batches would let the process and Redis take turns, instead of working together. */
const batchMax = 32

/** A permission or some memory may have been added by then. */
const retryMillis = 60_000

/** Changes a key, and leaves nothing behind. */
export const touch = `redis.call("HSET", KEYS[1], "", "") return redis.call("DEL", KEYS[1])`

export class Tracking {
  private readonly entries = new Map<string, Entry>()
  /** The epoch of the connection that the entries and `isOn` belong to. */
  private epoch = -1
  private isOn = false
  private triedAt = -Infinity
  private stopListening = () => {}
  /** The requests for the next proof, which either wait for a connection or do not. */
  private waiting: Array<RecheckRequest> = []
  /** Whether a proof was sent since the last answer. The requests of an HTTP server arrive one by one within a turn. */
  private isProving = false

  constructor(private readonly options: Options) {}

  close(): void {
    this.stopListening()
    this.isOn = false
    this.triedAt = -Infinity
    this.entries.clear()
  }

  /** Call it before the script is sent, and the result with its answer. A change in between then shows. */
  onRead(
    { id, isPopular }: CacheRequest,
    key: string
  ): ((answer: CacheAnswer, serverMillis: number) => void) | undefined {
    const entry = this.entryOf(id) ?? (isPopular ? this.track(id, key) : undefined)
    if (entry === undefined) return undefined
    const readAt = this.options.now()
    entry.hits = 0
    return (answer, serverMillis) => {
      if (answer._tag !== "Found") return void delete entry.cached
      const { ageMillis, keepMillis, run } = answer
      entry.cached = { run, keepMillis, finishedAt: serverMillis - ageMillis, readAt }
    }
  }

  readonly recheck = (request: RecheckRequest): boolean => {
    const entry = this.entryOf(request.id)
    if (!entry?.isConfirmed || entry.cached?.run !== request.known.run) return false
    if (isScriptDue(this.options.now() - entry.cached.readAt, ++entry.hits)) return false
    if (this.waiting[0]?.waitsForConnection !== request.waitsForConnection) this.prove()
    if (this.waiting.push(request) === 1) this.options.soon[this.isProving ? "afterTurn" : "next"](this.prove)
    else if (this.waiting.length === batchMax) this.prove()
    return true
  }

  private entryOf(id: string): Entry | undefined {
    const epoch = this.options.link.epoch()
    if (epoch !== this.epoch) this.close()
    this.epoch = epoch
    return this.entries.get(id)
  }

  private readonly prove = (): void => {
    const { options: { link }, waiting } = this
    const waitsForConnection = waiting[0]?.waitsForConnection
    if (waitsForConnection === undefined) return
    this.waiting = []
    this.isProving = true
    const answerAll = (answer?: BackendError) =>
      this.options.soon.next(() => waiting.forEach(({ onAnswer }) => onAnswer(answer)))
    detached(() =>
      link.send({
        waitsForConnection,
        encode: () => ({ send: (client) => client.time() }),
        onReply: (reply) => {
          this.isProving = false
          const serverMillis = serverMillisOf(reply)
          if (serverMillis === undefined) return answerAll()
          // The readers of an id share one answer, so that it is decoded once.
          const answers = new Map<string, Found | undefined>()
          // The garbage collector finds an ended call late, and would move its callers to the old generation.
          for (const request of waiting.splice(0)) {
            request.onAnswer(answers.getOrInsertComputed(request.known.run, () => this.foundAt(serverMillis, request)))
          }
        },
        // After a refusal the script decides. After silence, it would wait a second time.
        onFailure: (failure) =>
          answerAll(isRefusal(failure) ? undefined : new BackendError({ operation: "fetchCached", ...failure })),
        onReplyLost: () => {}
      })
    )
  }

  private foundAt(serverMillis: number, { id, known: { payload, run } }: RecheckRequest): Found | undefined {
    const entry = this.entryOf(id)
    if (!entry?.isConfirmed || entry.cached?.run !== run) return undefined
    const ageMillis = serverMillis - entry.cached.finishedAt
    if (ageMillis < 0) return undefined
    return { _tag: "Found", run, payload, ageMillis, keepMillis: entry.cached.keepMillis }
  }

  private track(id: string, key: string): Entry | undefined {
    if (!this.isOn) return void this.turnOn()
    if (this.entries.size >= entriesMax) return undefined
    const entry: Entry = { isConfirmed: false, hits: 0 }
    this.entries.set(id, entry)
    // After an error the entry stays unconfirmed, so this id is not tried again.
    this.send((client) => watch(client, key), () => entry.isConfirmed = true)
    return entry
  }

  /** Only a report that arrives in time shows that the protocol, the permissions and whatever lies between allow tracking. */
  private turnOn(): void {
    const { link, now, prefix, probeKey, reports, server } = this.options
    // A proxy in front of shards can answer before a shard's report has arrived.
    const isOneServer = !server.needsOneSlot && link.server()?.replicationIds[0] && !link.server()?.isClustered
    if (!link.isOpen() || !isOneServer || now() < this.triedAt + retryMillis) return
    this.close()
    this.triedAt = now()
    const probe = probeKey()
    let wasReported = false
    this.stopListening = reports((key) => {
      wasReported ||= key === probe
      const name = key === undefined ? undefined : Key.parseRedisKey(prefix, key)
      if (key === undefined) this.entries.clear()
      else if (name?.kind === "flight") this.entries.delete(name.key)
    })
    // No script of a flight has keys in two slots, so this one may be the first that such a proxy refuses.
    const change = (client: Client) => client.eval(touch, 2, probe, probeKeyOf(prefix, "1"))
    // Each call takes one round trip, because the link closes a connection that needs longer than `commandTimeout` for one.
    const test = (client: Client) => both(both(watch(client, probe), change(client)), client.time())
    this.send(
      (client) => client.call("CLIENT", "TRACKING", "ON", "OPTIN"),
      () => this.send(test, () => this.isOn = wasReported)
    )
  }

  /** Calls back only after a success on the present connection. */
  private send(send: (client: Client) => Promise<unknown>, onSuccess: () => void): void {
    const { epoch, options: { link } } = this
    const isWanted = () => link.epoch() === epoch
    detached(() =>
      link.send({
        ...{ waitsForConnection: false, isWanted, onFailure: () => {}, onReplyLost: () => {} },
        encode: () => ({ send }),
        onReply: () => isWanted() && onSuccess()
      })
    )
  }
}

/** With `OPTIN`, Redis tracks only the keys of the command that follows `CLIENT CACHING`, so locks cost no more. */
const watch = (client: Client, key: string): Promise<unknown> =>
  both(client.call("CLIENT", "CACHING", "YES"), client.call("EXISTS", key))

/** Unlike `Promise.all`, it keeps the client's kind of promise, which the simulation settles without microtasks. */
const both = (first: Promise<unknown>, second: Promise<unknown>): Promise<unknown> => {
  second.catch(() => {})
  return first.then(() => second)
}

const isRefusal = ({ reason }: Failure): boolean => reason === "Refused" || reason === "RefusedForNow"
