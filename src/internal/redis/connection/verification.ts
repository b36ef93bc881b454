/**
 * Checks a socket before it gets any command: its replies match their commands (R52, tagged replies), it leads to a
 * primary (R40, primaries only) or to a member of the cluster (R69, cluster membership), and it is in the right database
 * (R53, verified replacements).
 *
 * A check that needs no command ends at once, so the checks take callbacks instead of returning promises.
 */
import type { Client, Connection } from "../driver/driver.js"
import { databaseOf } from "../driver/driver.js"
import type { Server } from "../driver/server.js"
import * as Servers from "../driver/server.js"
import { classify, isOccupied } from "./classify.js"
import type { Failure } from "./classify.js"
import * as Distrust from "./distrust.js"
import * as Failures from "./failures.js"
import * as Tags from "./tags.js"

export interface Subject {
  readonly client: Client
  /** The database that commands must run in. Undefined if that does not matter, as for messages. */
  readonly database: number | undefined
  /** The beginning of the keys that the ACL allows. Undefined if the data behind the socket does not matter. */
  readonly prefix: string | undefined
  readonly needsPrimary: boolean
  readonly isDeposed: Connection["isDeposed"]
  readonly whyStranger: Connection["whyStranger"]
  readonly wasOutOfSync: boolean
  /** Gets the answer to `INFO` of a server that may be used. If undefined, `INFO` is not sent. */
  readonly onServer: ((server: Server | undefined, sentAt: number) => void) | undefined
  readonly now: () => number
  /** Once the socket has ended, the verification stops without a verdict. */
  readonly hasEnded: () => boolean
}

export type Verdict =
  | { readonly _tag: "Verified" }
  | { readonly _tag: "Replica"; readonly server: Server }
  /** The sentinels name another primary. */
  | { readonly _tag: "Deposed" }
  /** The server does not belong to the cluster. */
  | { readonly _tag: "Stranger"; readonly why: Error }
  /** It is not certain that the socket sees the data that the caller's client saw. */
  | { readonly _tag: "OtherData"; readonly failure: Failure }
  /** Other code that shares the client has switched its database, and may switch it back. */
  | { readonly _tag: "Switched"; readonly failure: Failure }
  /** A check was refused, or the replies are still out of step. This is final for calls that began by `sentAt`. */
  | { readonly _tag: "Failed"; readonly failure: Failure; readonly sentAt: number }

/** Calls `done` once, without a verdict if the socket has passed. */
type Check = (subject: Subject, done: (verdict?: Verdict) => void) => void

export const verify = (subject: Subject, onVerdict: (verdict: Verdict) => void): void => {
  const run = ([check, ...rest]: ReadonlyArray<Check>): void => {
    if (check === undefined) return onVerdict({ _tag: "Verified" })
    check(subject, (verdict) => {
      if (subject.hasEnded()) return
      if (verdict === undefined) run(rest)
      else onVerdict(verdict)
    })
  }
  // `SELECT` must not undo a switch by other code, and that code can also switch while `SELECT` is under way.
  run([checkSync, checkNotDeposed, checkMember, identify, checkNotSwitched, select, checkNotSwitched])
}

/** A `PING` must echo a fresh tag. The mismatch may have been a single altered reply. */
const checkSync: Check = ({ client, wasOutOfSync }, done) => {
  if (!wasOutOfSync) return done()
  const tag = Tags.next()
  const onReply = (reply: unknown): void =>
    reply === tag ? done() : done({ _tag: "Failed", failure: Distrust.outOfSync(client), sentAt: Infinity })
  client.call("ping", tag).then(onReply, onReply)
}

/** R64 (following the sentinels): the client's lookup has asked only one of them. */
const checkNotDeposed: Check = ({ isDeposed }, done) => {
  if (isDeposed === undefined) return done()
  isDeposed().then((deposed) => done(deposed ? { _tag: "Deposed" } : undefined))
}

const checkMember: Check = ({ whyStranger }, done) => {
  if (whyStranger === undefined) return done()
  whyStranger().then((why) => done(why && { _tag: "Stranger", why }))
}

/**
 * R41 (server changes): asks the server who it is. One that does not say is used anyway, but without a grace or pins. So
 * one that is only busy is asked again.
 */
const identify: Check = ({ client, hasEnded, needsPrimary, now, onServer, prefix }, done) => {
  if (onServer === undefined) return done()
  const sentAt = now()
  let refusal: unknown
  const onReply = (server: Server | undefined, failure?: Failure): void => {
    if (failure !== undefined) return done({ _tag: "OtherData", failure })
    if (isOccupied(refusal)) return done({ _tag: "Failed", failure: classify(refusal), sentAt })
    if (server?.isSentinel) return done({ _tag: "Failed", failure: Failures.atSentinel, sentAt })
    if (needsPrimary && server?.isReplica) return done({ _tag: "Replica", server })
    if (!hasEnded()) onServer(server, sentAt)
    done()
  }
  const identity = client.info().then(Servers.read, (error: unknown) => void (refusal = error))
  if (client.policy === undefined || prefix === undefined) identity.then(onReply)
  else Promise.all([identity, client.policy.check(prefix, identity)]).then((found) => onReply(...found))
}

const checkNotSwitched: Check = ({ client, database }, done) => {
  const failure = switchedFrom(database, client)
  done(failure && { _tag: "Switched", failure })
}

/** Returns a failure if other code has moved the client out of this database. */
export const switchedFrom = (database: number | undefined, client: Client): Failure | undefined =>
  database === undefined || database === databaseOf(client)
    ? undefined
    : Failures.databaseSwitched(database, databaseOf(client))

/** The driver has sent `SELECT` already, but continues in database 0 if the server refuses it. */
const select: Check = ({ client, database, now }, done) => {
  if (database === undefined || database === 0) return done()
  const sentAt = now()
  const fail = (refusal: Failure) => done({ _tag: "Failed", failure: Failures.cannotSelect(database, refusal), sentAt })
  client.select(database).then(
    (reply) => reply === "OK" ? done() : fail(Failures.unreadable("SELECT", reply)),
    (error: unknown) => fail(classify(error))
  )
}
