/**
 * A Lua script: its keys and arguments, the decoder of its reply, and how a connection runs it. Each reply contains the
 * server's time.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { BackendError } from "../../DlockError.js"
import { monotonic } from "../engine/clock.js"
import { lazy, parseJson } from "../helpers.js"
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

/**
 * Reads a whole number, sent as an integer or as text, and returns `undefined` for anything else. Fences are sent as
 * text (R1), and a client with `stringNumbers` returns all numbers as text.
 *
 * @internal
 */
export const toWhole = (input: unknown): number | undefined => {
  const number = typeof input === "string" ? fromDigits(input) : input
  return typeof number === "number" && Number.isSafeInteger(number) ? number : undefined
}

/** `NaN` for any other text. This takes a fraction of the time of a pattern and `Number`. */
const fromDigits = (text: string): number => {
  const from = text.startsWith("-") ? 1 : 0
  let number = text.length > from ? 0 : NaN
  for (let at = from; at < text.length; at++) {
    const digit = text.charCodeAt(at) - 48
    number = digit >= 0 && digit <= 9 ? 10 * number + digit : NaN
  }
  return from === 0 ? number : -number
}

/** @internal */
export interface Script<in In, out Reply> {
  readonly name: string
  readonly lua: string
  /** The hash of the text that is sent, which also returns the tag of the request (R52). */
  readonly sha: string
  readonly keys: (input: In) => Array<string>
  readonly args: (input: In) => Array<string | number>
  /** Fails with the reason if this script cannot have sent the reply. */
  readonly decode: (reply: unknown) => Result.Result<Reply, unknown>
  /** In the text of an error, replaces a line of the whole script with its .lua file and the line there. */
  readonly locate: (words: string) => string
}

// ----------------------------------------------------------------------------- the building blocks of lua/generated.ts

/** Some lines of a script, with the name of their .lua file and the number of their first line. */
export type Part = readonly [file: string, line: number, lua: string]

/**
 * Reads a value, or a list from the index `at`. Returns undefined for anything else, because a proxy or a reply
 * transformer may have changed the reply.
 */
export type Reader<A> = (input: unknown, at?: number) => A | undefined

export const toText: Reader<string> = (input) => typeof input === "string" ? input : undefined

/** Whether the list has this tag at the index `at`, and then exactly that many fields. */
export const isTagged = (input: unknown, at: number, tag: string, fields: number): input is ReadonlyArray<unknown> =>
  Array.isArray(input) && input[at] === tag && input.length === at + 1 + fields

/** Lua has only tables, and writes an empty one as an object. */
const isEmptyTable = (input: unknown): boolean =>
  typeof input === "object" && input !== null && Object.keys(input).length === 0

export const listOf = <A>(read: Reader<A>): Reader<ReadonlyArray<A>> => (input) => {
  if (!Array.isArray(input)) return isEmptyTable(input) ? [] : undefined
  // Created in its final length. An array that grows reserves room for sixteen more items, and a lease keeps its list.
  const all = new Array<A>(input.length)
  for (let i = 0; i < input.length; i++) {
    const one = read(input[i])
    if (one === undefined) return undefined
    all[i] = one
  }
  return all
}

/** Reads the value at the index `at`, which must be the last one. */
export const only = <A>(read: Reader<A>): Reader<A> => (input, at = 0) =>
  Array.isArray(input) && input.length === at + 1 ? read(input[at]) : undefined

export const readNothing: Reader<null> = (input, at) => Array.isArray(input) && input.length === at ? null : undefined

/** Returns the file and the line from which a line of the whole script comes. */
const placeOf = (parts: ReadonlyArray<Part>, line: number): string => {
  let before = 0
  for (const [file, first, lua] of parts) {
    const count = lua.split("\n").length
    if (line <= before + count) return `${file}.lua:${first + line - before - 1}`
    before += count
  }
  return `line ${line}`
}

/** A script whose reply is the server's time in milliseconds, and then its answer. */
export const script = <In, Answer>({ args, keys, name, parts, read, sha }: {
  readonly name: string
  /** The hash by which Redis knows the text. */
  readonly sha: string
  readonly parts: ReadonlyArray<Part>
  readonly keys: (input: In) => Array<string>
  readonly args: (input: In) => Array<string | number>
  readonly read: Reader<Answer>
}): Script<In, readonly [serverMillis: number, answer: Answer]> => {
  const text = lazy(() => parts.map(([, , lua]) => lua).join("\n"))
  return {
    name,
    sha,
    get lua() {
      return text()
    },
    keys,
    args,
    decode: (raw) => {
      const reply = typeof raw === "string" ? Option.getOrUndefined(parseJson(raw)) : raw
      const serverMillis = Array.isArray(reply) ? toWhole(reply[0]) : undefined
      const answer = serverMillis === undefined ? undefined : read(reply, 1)
      return serverMillis === undefined || answer === undefined
        ? Result.fail(undefined)
        : Result.succeed([serverMillis, answer])
    },
    // Redis 7 ends with " script: <hash>, on @user_script:<line>.", and Valkey 9 leaves the hash out. Redis 6 begins
    // with "@user_script: <line>: ".
    locate: (words) =>
      words.replace(
        /( script: (?:\w+, )?on )?@?user_script: ?(\d+)/g,
        (_, on: string | undefined, line) => `${on === undefined ? "" : ", at "}${placeOf(parts, Number(line))}`
      )
  }
}

// ------------------------------------------------------------------------------------------ running a script on a link

export type ScriptReply = readonly [serverMillis: number, ...rest: ReadonlyArray<unknown>]

export interface Runner {
  /** What the server reports about itself. */
  readonly server: Effect.Effect<ServerReport, BackendError>
  /**
   * Runs a script. Calls `input` when the command is sent, and `read` with the reply, in the driver's callback. If the
   * server does not know the script, the process sends its text, unless the call is no longer wanted (R47).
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
  /** An exchange for a script whose reply the caller reads itself. Calls `encode` before each sending. */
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
const longReplies = new Set(["fetch", "join", "look", "refreshFlights", "runFlights"])

/**
 * Sends the text of a script the first time on each connection, and its hash from then on. A hash that the server does
 * not know costs a second round trip, in which later commands overtake this one (R51). Does not use `defineCommand`,
 * which would add a method to a client that may belong to the caller.
 */
const evaluateOn = (link: Link): Runner["evaluate"] => {
  /** By hash, the epoch in which the text was sent. */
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
        return Tags.withPing(server, tag, scanKeys(server, { cursor, prefix, before }))
      },
      receive: (raw: unknown) => {
        const scanned = decodeScanned()(raw)
        return Result.isFailure(scanned) ? unreadable("list", "SCAN", raw) : Effect.succeed(scanned.success)
      }
    }
  })

/** Redis does not answer this command in that way, so it is unknown whether the command has run. */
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
  words: string
): BackendError =>
  new BackendError({
    operation: name,
    ...Failures.classify(Object.assign(stacklessError(words), { name: "ReplyError" }), locate)
  })

/** The error of a command that was late twice, although the process had learned the server's time in between (R3). */
export const tooLate = (operation: string): BackendError =>
  new BackendError({
    operation,
    reason: "Timeout",
    outcome: "NotApplied",
    cause: stacklessError("the server's clock is ahead of what it showed before")
  })

/** Runs scripts on the link, and learns the server's time from each reply. */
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

/**
 * Estimates the latest time that the server's clock can show, from the times in its replies (R3, R32). This estimate
 * never decides whether a lease has ended.
 *
 * A reply limits the difference between the two clocks on both sides: the server read its clock after the command was
 * sent, and before the reply arrived. The lowest upper limit counts, because a slow reply gives one that is too high by
 * the time it took. The limit rises slowly, because the clocks may drift apart. If a reply shows a later time than the
 * limit allows, the server's clock was stepped forward, and only that reply counts.
 */
export interface ServerClock {
  readonly synchronized: () => boolean
  /** The server's clock showed `serverMillis` at some moment between `sentAt` and `receivedAt`. */
  readonly learn: (serverMillis: number, sentAt: number, receivedAt: number) => void
  /** Discards the estimate, because another server answers from now on, and has its own clock. */
  readonly forget: () => void
  /** The latest time that the server's clock can show at a local time, before or after the last reply. */
  readonly atMost: (at: number) => number
}

/** How far two clocks can drift apart. */
const drift = 0.01

export const makeServerClock = (): ServerClock => {
  let offset: number | undefined
  let learnedAt = 0
  // A call can be sent just after `forget`. Its reply then corrects the estimate (R3).
  const offsetAt = (at: number): number => (offset ?? 0) + drift * Math.abs(at - learnedAt)
  return {
    synchronized: () => offset !== undefined,
    learn: (serverMillis, sentAt, receivedAt) => {
      const known = offsetAt(receivedAt)
      const isStepped = serverMillis - receivedAt > known + 1
      const atMost = serverMillis - sentAt + drift * (receivedAt - sentAt)
      offset = offset === undefined || isStepped ? atMost : Math.min(known, atMost)
      learnedAt = receivedAt
    },
    forget: () => {
      offset = undefined
    },
    // Adds one millisecond, because the server's time was rounded down.
    atMost: (at) => Math.ceil(at + offsetAt(at)) + 1
  }
}
