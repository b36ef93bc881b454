/**
 * Parses the keys and arguments of a script call into a request, for the judge and the trace.
 */
import type { FinishRequest, FlightItem, JoinRequest } from "../../src/internal/port/flightStore.js"
import type { LeaseKind } from "../../src/internal/port/key.js"
import * as Key from "../../src/internal/port/key.js"
import type { AcquireRequest, LeaveItem, RefreshItem, Target } from "../../src/internal/port/store.js"
import { wrap } from "../../src/internal/redis/connection/tags.js"
import type { Script } from "../../src/internal/redis/lua/script.js"
import type { Reply } from "../support/lua/interpreter.js"
import { scriptsOf } from "../support/scripts.js"
import type { RedisKey } from "./backend.js"
import { libraries } from "./library.js"

export interface Part {
  readonly id: string
  readonly token: string
}

export type OnWire<Request> = Omit<Request, "isWanted">

export type Asked =
  | {
    readonly verb: "acquire"
    readonly request: OnWire<AcquireRequest>
    readonly inbox: string
    readonly notAfter: number
  }
  | {
    readonly verb: "refresh"
    readonly items: ReadonlyArray<RefreshItem>
    readonly targets: ReadonlyArray<Target>
    readonly subscribed: boolean
  }
  | {
    readonly verb: "leave"
    readonly inbox: string
    readonly items: ReadonlyArray<Required<LeaveItem> & { readonly buriedUntil: number }>
    readonly targets: ReadonlyArray<Target>
  }
  | {
    readonly verb: "adopt"
    readonly target: Target
    readonly kept: string
    readonly token: string
    readonly notAfter: number
  }
  | { readonly verb: "withdraw"; readonly items: ReadonlyArray<LeaveItem>; readonly targets: ReadonlyArray<Target> }
  | { readonly verb: "lower"; readonly target: Target; readonly token: string; readonly permits: number }
  | { readonly verb: "revoke"; readonly target: Target; readonly fence: number; readonly asks: boolean }
  | { readonly verb: "inspect"; readonly target: Target }
  | { readonly verb: "join"; readonly request: OnWire<JoinRequest>; readonly inbox: string; readonly notAfter: number }
  | { readonly verb: "refreshFlights"; readonly items: ReadonlyArray<FlightItem> }
  | { readonly verb: "finish"; readonly request: FinishRequest; readonly notAfter: number }
  | { readonly verb: "refuse"; readonly part: Part }
  | { readonly verb: "leaveFlight"; readonly part: Part; readonly buriedUntil: number }
  | { readonly verb: "fetch" | "cancel" | "relay"; readonly part: Part }
  | { readonly verb: "confirm"; readonly items: ReadonlyArray<Part> }
  | { readonly verb: "readCached" | "inspectFlight"; readonly id: string }
  | { readonly verb: "forget"; readonly id: string; readonly isRepeat: boolean }

export const parseKey = (redisKey: string): RedisKey => {
  const [, kind, encoded, part] = /^[^:]*:(\w+):(.*):(\w+)$/s.exec(redisKey)!
  // SAFETY: keys are made by src/internal/port/key.ts.
  return { kind: kind as Key.Kind, key: Key.decodeKey(encoded!), part: part! }
}

const targetOf = (redisKey: string): Target => {
  const { key, kind } = parseKey(redisKey)
  return { kind: kind as LeaseKind, key }
}

const every = (count: number, all: ReadonlyArray<string>): ReadonlyArray<ReadonlyArray<string>> =>
  Array.from({ length: all.length / count }, (_, i) => all.slice(i * count, (i + 1) * count))

/** Parses a list, which is sent as a single JSON argument. */
const listOf = (json = "[]"): ReadonlyArray<ReadonlyArray<string | number>> => JSON.parse(json)

const acquire = (keys: ReadonlyArray<string>, args: ReadonlyArray<string>): Asked => {
  const [token = "", notAfter, ttl, liveness, wait, subscribed, inbox = "", metadata = "", , , delay, claims] = args
  const targets = every(2, keys).map(([first]) => targetOf(first!))
  return {
    verb: "acquire",
    inbox,
    notAfter: Number(notAfter),
    request: {
      token,
      claims: listOf(claims).map(([permits, limit], i) => ({
        ...targets[i]!,
        permits: Number(permits),
        limit: Number(limit)
      })),
      ttlMillis: Number(ttl),
      livenessMillis: Number(liveness),
      wait: wait === "1",
      subscribed: subscribed === "1",
      delayMillis: Number(delay),
      metadata
    }
  }
}

const refresh = (keys: ReadonlyArray<string>, [subscribed, items]: ReadonlyArray<string>): Asked => {
  const targets = every(2, keys).map(([first]) => targetOf(first!))
  return {
    verb: "refresh",
    targets,
    subscribed: subscribed === "1",
    items: listOf(items).map(([lock, token, ttl, liveness]) => ({
      target: targets[Number(lock)]!,
      token: String(token),
      ttlMillis: Number(ttl),
      livenessMillis: Number(liveness)
    }))
  }
}

const leave = (keys: ReadonlyArray<string>, [inbox = "", items]: ReadonlyArray<string>): Asked => {
  const targets = every(2, keys).map(([first]) => targetOf(first!))
  return {
    verb: "leave",
    inbox,
    targets,
    items: listOf(items).map(([lock, token, tombstoneUntil, reserveMillis, wasLost]) => ({
      target: targets[Number(lock)]!,
      token: String(token),
      buriedUntil: Number(tombstoneUntil),
      wasLost: Boolean(wasLost),
      reserveMillis: Number(reserveMillis)
    }))
  }
}

const withdraw = (keys: ReadonlyArray<string>, [list]: ReadonlyArray<string>): Asked => {
  const targets = every(2, keys).map(([first]) => targetOf(first!))
  const items = listOf(list).map(([lock, token]) => ({ target: targets[Number(lock)]!, token: String(token) }))
  return { verb: "withdraw", targets, items }
}

const partOf = ([first]: ReadonlyArray<string>, [token = ""]: ReadonlyArray<string>): Part => ({
  id: parseKey(first!).key,
  token
})

const join = (keys: ReadonlyArray<string>, args: ReadonlyArray<string>): Asked => {
  const [, ttl, notAfter, inbox = "", replaces = "", keep, acceptsFailure, rejects = ""] = args
  return {
    verb: "join",
    request: {
      ...partOf(keys, args),
      ttlMillis: Number(ttl),
      replaces: replaces === "" ? undefined : replaces,
      keepMillis: Number(keep),
      acceptsFailure: acceptsFailure === "1",
      rejects: rejects === "" ? undefined : rejects,
      waitsForConnection: true
    },
    notAfter: Number(notAfter),
    inbox
  }
}

const finish = (keys: ReadonlyArray<string>, args: ReadonlyArray<string>): Asked => {
  const [, notAfter, retention, keep, stale, isFailure, endsCache, , payload = ""] = args
  return {
    verb: "finish",
    request: {
      ...partOf(keys, args),
      retentionMillis: Number(retention),
      keepMillis: Number(keep),
      staleMillis: Number(stale),
      isFailure: isFailure === "1",
      endsCache: endsCache === "1",
      payload,
      waitsForConnection: true
    },
    notAfter: Number(notAfter)
  }
}

type Parser = (keys: ReadonlyArray<string>, args: ReadonlyArray<string>) => Asked

/** Parsers by script name. A released script that takes different arguments needs its own parser. */
const parsers = {
  acquire,
  refresh,
  leave,
  withdraw,
  takeOver: ([key], [kept = "", token = "", notAfter]) => ({
    verb: "adopt",
    target: targetOf(key!),
    kept,
    token,
    notAfter: Number(notAfter)
  }),
  lower: ([key], [token = "", permits]) => ({
    verb: "lower",
    target: targetOf(key!),
    token,
    permits: Number(permits)
  }),
  revoke: ([key], [fence, asks]) => ({
    verb: "revoke",
    target: targetOf(key!),
    fence: Number(fence),
    asks: asks === "1"
  }),
  look: ([key]) => ({ verb: "inspect", target: targetOf(key!) }),
  join,
  refreshFlights: (keys, args) => ({
    verb: "refreshFlights",
    items: listOf(args.at(-1)).map(([token, ttl], i) => ({
      id: parseKey(keys[4 * i]!).key,
      token: String(token),
      ttlMillis: Number(ttl)
    }))
  }),
  finish,
  refuse: (keys, args) => ({ verb: "refuse", part: partOf(keys, args) }),
  leaveFlight: (keys, args) => ({
    verb: "leaveFlight",
    part: partOf(keys, args),
    buriedUntil: Number(args[1])
  }),
  fetch: (keys, args) => ({ verb: "fetch", part: partOf(keys, args) }),
  cancelFlight: (keys, args) => ({ verb: "cancel", part: partOf(keys, args) }),
  confirmOutcomes: (keys, [items]) => ({
    verb: "confirm",
    items: listOf(items).map(([token], i) => ({ id: parseKey(keys[4 * i]!).key, token: String(token) }))
  }),
  fetchCached: ([key]) => ({ verb: "readCached", id: parseKey(key!).key }),
  lookFlight: ([key]) => ({ verb: "inspectFlight", id: parseKey(key!).key }),
  relay: (keys, args) => ({ verb: "relay", part: partOf(keys, args) }),
  dropKept: ([key], [calledAt]) => ({ verb: "forget", id: parseKey(key!).key, isRepeat: Number(calledAt) > 0 })
} satisfies Record<string, Parser>

interface Known {
  readonly script: Script<any, unknown>
  /** Absent for a script that does not operate on a single request for locks or flights. */
  readonly parse?: Parser
}

/** The scripts of both versions, by hash and by text. */
const byText = new Map<string, Known>([
  ...libraries.flatMap((
    { Lua }
  ) => [Lua.age, Lua.canPin, Lua.run, Lua.runFlights, Lua.runReads, Lua.recheck, Lua.advance])
    // The previous release lacks a script that is new.
    .filter((script) => script !== undefined)
    .flatMap((script): Array<[string, Known]> => [[script.sha, { script }], [wrap(script.lua), { script }]]),
  ...libraries.flatMap((library) =>
    // SAFETY: the names of scripts are the keys of the parsers.
    (Object.keys(parsers) as Array<keyof typeof parsers>).flatMap((name): Array<[string, Known]> => {
      const script = scriptsOf(library.Lua).find((script) => script.name === name)
      // The previous release lacks a script that is new.
      if (script === undefined) return []
      const known = { script, parse: parsers[name] }
      return [[known.script.sha, known], [wrap(script.lua), known]]
    })
  )
])

const knownOf = ([name, text]: ReadonlyArray<string>): Known | undefined =>
  name === "EVALSHA" || name === "EVAL" ? byText.get(text!) : undefined

/** The script that a command runs, by its hash or its text. */
export const scriptOf = (command: ReadonlyArray<string>): Script<any, unknown> | undefined => knownOf(command)?.script

/** Whether the last argument of the command is a tag (R52). */
export const isTagged = (command: ReadonlyArray<string>): boolean => scriptOf(command) !== undefined

const parsed = new WeakMap<ReadonlyArray<string>, Asked>()

/** Parses an EVALSHA or EVAL command. Returns `undefined` unless its script has a parser. */
export const parse = (command: ReadonlyArray<string>): Asked | undefined => {
  const before = parsed.get(command)
  const known = before === undefined ? knownOf(command) : undefined
  if (known?.parse === undefined) return before
  const count = Number(command[2])
  const asked = known.parse(command.slice(3, 3 + count), command.slice(3 + count))
  parsed.set(command, asked)
  return asked
}

export const nameOf = ({ key, kind }: { readonly key: string; readonly kind: Key.Kind }): string => `${kind}:${key}`

/** The locks that a command operates on. */
export const targetsOf = (asked: Asked): ReadonlyArray<Target> =>
  asked.verb === "acquire"
    ? asked.request.claims
    : "targets" in asked
    ? asked.targets
    : "target" in asked
    ? [asked.target]
    : []

/** The answers in a script's reply: one for each item, followed by notes about locks. */
export const answersOf = (reply: Reply): ReadonlyArray<ReadonlyArray<Reply>> =>
  // SAFETY: scripts that take several items reply with a list of lists.
  Array.isArray(reply) && Array.isArray(reply[1]) ? reply[1] as ReadonlyArray<ReadonlyArray<Reply>> : []

/** Whether the script failed for the item at index `i`. */
export const isFailed = (reply: Reply, i: number): boolean => answersOf(reply)[i]?.[0] === "Failed"

/** The answer in an acquire's reply, without the notes. */
export const acquireAnswer = (reply: ReadonlyArray<Reply>): ReadonlyArray<Reply> =>
  // SAFETY: an answer is a list.
  reply[1] === "Noted" ? reply[4] as ReadonlyArray<Reply> : reply.slice(1)

/** The targets that the script asks the process to settle again (R22). */
export const unsettledOf = (asked: Asked, reply: ReadonlyArray<Reply>): ReadonlyArray<Target> => {
  switch (asked.verb) {
    case "acquire":
      return reply[1] === "Noted" && Array.isArray(reply[2])
        ? reply[2].map((claim) => asked.request.claims[Number(claim)]!)
        : []
    case "refresh":
    case "withdraw":
    case "leave":
      return answersOf(reply).flatMap(([tag, lock]) => tag === "Unsettled" ? [asked.targets[Number(lock)]!] : [])
    case "lower":
    case "revoke":
      return reply[3] === 1 ? [asked.target] : []
    default:
      return []
  }
}

const tokens = (items: ReadonlyArray<{ readonly token: string }>): string => items.map(({ token }) => token).join()

/** Formats a request for the trace. */
export const describe = (asked: Asked): string => {
  switch (asked.verb) {
    case "acquire": {
      const { claims, token, wait } = asked.request
      return `acquire ${token} of ${claims.map(({ key, limit, permits }) => `${key} ${permits}/${limit}`).join()}${
        wait ? "" : ", now"
      }`
    }
    case "refresh": {
      const also = asked.targets.filter((target) => asked.items.every((item) => item.target !== target)).map(nameOf)
      return `refresh ${[tokens(asked.items), ...also].join()}${asked.subscribed ? "" : " unsubscribed"}`
    }
    case "leave": {
      const isBuried = asked.items.some(({ buriedUntil }) => buriedUntil > 0)
      const kept = Math.max(...asked.items.map(({ reserveMillis }) => reserveMillis))
      return `leave ${tokens(asked.items)}${isBuried ? " with a tombstone" : ""}${kept > 0 ? ` after ${kept} ms` : ""}${
        asked.items.some(({ wasLost }) => wasLost) ? ", lost" : ""
      }`
    }
    case "adopt":
      return `adopt ${asked.kept} of ${nameOf(asked.target)} as ${asked.token}`
    case "lower":
      return `lower ${asked.token} of ${nameOf(asked.target)} to ${asked.permits}`
    case "revoke":
      return `${asked.asks ? "ask for" : "revoke"} ${nameOf(asked.target)} up to ${asked.fence}`
    case "inspect":
      return `inspect ${nameOf(asked.target)}`
    case "join": {
      const { replaces, id, rejects, token } = asked.request
      const instead = replaces === undefined ? "" : ` instead of ${replaces}`
      return `join ${token} of ${id}${instead}${rejects === undefined ? "" : `, rejecting ${rejects}`}`
    }
    case "refreshFlights":
      return `refresh flights ${tokens(asked.items)}`
    case "withdraw":
    case "confirm":
      return `${asked.verb} ${tokens(asked.items)}`
    case "finish":
      return `finish ${asked.request.token} of ${asked.request.id}`
    case "leaveFlight":
      return `leave flight ${asked.part.token} of ${asked.part.id}`
    case "readCached":
    case "inspectFlight":
    case "forget":
      return `${asked.verb} ${asked.id}`
    default:
      return `${asked.verb} ${asked.part.token} of ${asked.part.id}`
  }
}
