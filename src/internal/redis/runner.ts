/** Runs scripts on a link, and learns the server's time from each reply. */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { BackendError } from "../../DlockError.js"
import { monotonic } from "../engine/clock.js"
import { lazy } from "../helpers.js"
import { stacklessError } from "../port/errors.js"
import type { ServerReport } from "../port/store.js"
import { recordCommand } from "../telemetry.js"
import * as Failures from "./connection/failure.js"
import type { CallOptions, Exchange, Link } from "./connection/link.js"
import * as Servers from "./connection/server.js"
import * as Tags from "./connection/tags.js"
import type { Client } from "./driver/driver.js"
import { addressOf } from "./driver/driver.js"
import { scan as scanKeys } from "./driver/scan.js"
import type { Script, ScriptReply } from "./script.js"
import { listOf, toWhole } from "./script.js"
import type { ServerClock } from "./serverClock.js"

export interface Runner {
  /** What the server reports about itself. */
  readonly server: Effect.Effect<ServerReport, BackendError>
  /**
   * Runs a script. Calls `input` when the command is sent, and `read` with the reply, in the driver's callback. If the
   * server does not know the script, the process sends its text, unless the call is no longer wanted (R47, no retry
   * after a leave).
   */
  readonly run: <In, Reply extends ScriptReply, A>(
    script: Script<In, Reply>,
    input: () => In,
    read: (reply: Reply) => Effect.Effect<A, BackendError>,
    options?: CallOptions
  ) => Effect.Effect<A, BackendError>
  /** The same as `run`, as an exchange that a link can send. */
  readonly exchange: <In, Reply extends ScriptReply, A>(
    script: Script<In, Reply>,
    input: () => In,
    read: (reply: Reply) => Effect.Effect<A, BackendError>
  ) => Exchange<unknown, Effect.Effect<A, BackendError>>
  /** An exchange for a script whose reply the caller reads itself. Calls `encode` each time it is sent. */
  readonly evaluate: <Answer>(
    script: Pick<Script<never, unknown>, "locate" | "lua" | "name" | "sha">,
    encode: () => ScriptCall,
    receive: Exchange<unknown, Answer>["receive"]
  ) => Exchange<unknown, Answer>
  /** Learns the server's time from a reply to these scripts, and updates their metrics. */
  readonly learn: (serverMillis: number, sentAt: number, scripts: ReadonlyArray<{ readonly name: string }>) => void
  /** Scans some of the keys in the database. Returns the next cursor, and the keys that begin with `prefix`. */
  readonly scan: (
    cursor: string,
    prefix: string
  ) => Effect.Effect<readonly [string, ReadonlyArray<string>], BackendError>
  /** Whether a reply has already contained the server's time. */
  readonly synchronized: () => boolean
  /** Asks the server for its time, as the first step of an operation. */
  readonly synchronize: (operation: string, options?: CallOptions) => Effect.Effect<void, BackendError>
  /** The latest time that the server's clock can show now. */
  readonly serverMillis: () => number
  /** The latest time that the server's clock can have shown at an earlier local time. */
  readonly serverMillisAt: (localMillis: number) => number
}

export type ScriptCall = readonly [keys: ReadonlyArray<string>, args: ReadonlyArray<string | number>]

/** The scripts whose replies can contain outcomes of jobs, or all holders of a key. */
const longReplies = new Set(["fetch", "fetchCached", "join", "look", "refreshFlights", "runFlights"])

/**
 * Sends the text of a script the first time on each connection, and its hash from then on. A hash that the server does
 * not know costs a second round trip, in which later commands overtake this one (R51, batching). Does not use
 * `defineCommand`, which would add a method to a client that may belong to the caller.
 */
const evaluateOn = (link: Link): Runner["evaluate"] => {
  /** For each hash, the epoch in which the text was sent. */
  const sentIn = new Map<string, number>()
  return (script, encode, receive) => {
    const tag = Tags.next()
    const hasLongReply = longReplies.has(script.name)
    const sendText = (client: Client) => {
      sentIn.set(script.sha, link.epoch())
      const [keys, args] = encode()
      const send = () => client.eval(Tags.wrap(script.lua), keys.length, ...keys, ...args, tag)
      return link.transfer({ args, hasLongReply }, send)
    }
    return {
      tag,
      send: (client) => {
        if (sentIn.get(script.sha) !== link.epoch()) return sendText(client)
        const [keys, args] = encode()
        const send = () => client.evalsha(script.sha, keys.length, ...keys, ...args, tag)
        return link.transfer({ args, hasLongReply }, send)
      },
      fallback: (error) => {
        if (!(error instanceof Error && error.message.startsWith("NOSCRIPT"))) return undefined
        // The server has probably forgotten the other scripts too.
        sentIn.clear()
        return sendText
      },
      locate: script.locate,
      receive
    }
  }
}

const decodeScanned = lazy(() => Schema.decodeUnknownResult(Schema.Tuple([Schema.String, Schema.Array(Schema.String)])))

/** Scans the keys of the server that `serverOf` selects, because a link can lead to several. */
export const scanOn = (link: Link, serverOf: (client: Client) => Client): Runner["scan"] => (cursor, prefix) =>
  link.exchange("list", () => {
    const tag = Tags.next()
    return {
      tag,
      send: (client) => {
        const [server, before] = [serverOf(client), client.options.keyPrefix ?? ""]
        return Tags.withEcho(server, tag, scanKeys(server, { cursor, prefix, before }))
      },
      receive: (raw: unknown) => {
        const scanned = decodeScanned()(raw)
        return Result.isFailure(scanned) ? unreadable("list", "SCAN", raw) : Effect.succeed(scanned.success)
      }
    }
  })

/** Redis cannot have sent this reply to this command, so it is unknown whether the command has run. */
const unreadable = (operation: string, command: string, reply: unknown): Effect.Effect<never, BackendError> =>
  Effect.fail(new BackendError({ operation, ...Failures.unreadable(command, reply) }))

/**
 * Replies are read in the driver's callback, where an exception would be an unhandled rejection, and would leave other
 * callers without their answers. So it becomes a defect of the one call.
 */
export const readOrDie = <Reply, A, E>(
  read: (reply: Reply) => Effect.Effect<A, E>,
  reply: Reply
): Effect.Effect<A, E> => {
  try {
    return read(reply)
  } catch (defect) {
    return Effect.die(defect)
  }
}

/** The error for one refused item of a batch. It is the same as for a single command. */
export const refusal = (
  { locate, name }: Pick<Script<never, unknown>, "locate" | "name">,
  message: string
): BackendError =>
  new BackendError({
    operation: name,
    ...Failures.classify(Object.assign(stacklessError(message), { name: "ReplyError" }), locate)
  })

/**
 * The error of a command that was late twice, although the process had learned the server's time in between (R3, late
 * requests).
 */
export const tooLate = (operation: string): BackendError =>
  new BackendError({
    operation,
    reason: "Timeout",
    outcome: "NotApplied",
    cause: stacklessError("the server's clock is ahead of what it showed before")
  })

export const make = (link: Link, serverClock: ServerClock, clock: Clock.Clock): Runner => {
  const evaluate = evaluateOn(link)

  const learn: Runner["learn"] = (serverMillis, sentAt, scripts) => {
    const now = monotonic(clock)
    for (const { name } of scripts) recordCommand(name, now - sentAt)
    serverClock.learn(serverMillis, sentAt, now)
  }

  const exchange: Runner["exchange"] = (script, input, read) => {
    const given = input()
    const call: ScriptCall = [script.keys(given), script.args(given)]
    return evaluate(script, () => call, (raw, sentAt) => {
      const reply = script.decode(raw)
      if (Result.isFailure(reply)) return unreadable(script.name, script.name, raw)
      learn(reply.success[0], sentAt, [script])
      return readOrDie(read, reply.success)
    })
  }

  const synchronize: Runner["synchronize"] = (operation, options) =>
    link.exchange(operation, () => ({
      send: (client) => client.time(),
      receive: (raw: unknown, sentAt) => {
        const [seconds, micros] = listOf(toWhole)(raw) ?? []
        if (seconds === undefined || micros === undefined) return unreadable(operation, "TIME", raw)
        serverClock.learn(seconds * 1000 + Math.floor(micros / 1000), sentAt, monotonic(clock))
        return Effect.void
      }
    }), options)

  return {
    server: link.run("health", (client) =>
      client.info().then((info: unknown) => ({
        address: addressOf(client),
        version: "unknown",
        isReplica: false,
        evictsBy: undefined,
        ...Servers.read(info)
      }))),
    run: (script, input, read, options) => link.exchange(script.name, () => exchange(script, input, read), options),
    exchange,
    evaluate,
    learn,
    scan: scanOn(link, (client) => client),
    synchronize,
    synchronized: serverClock.synchronized,
    serverMillis: () => serverClock.atMost(monotonic(clock)),
    serverMillisAt: serverClock.atMost
  }
}
