/** The messages between the benchmark and its worker processes. */
import type { CallKind, Turn } from "../contender.js"

export interface CycleWork {
  readonly kind: "cycle" | "multi"
  readonly keys: ReadonlyArray<string>
  readonly millis: number
  /** Whether each turn of a "cycle" takes a key that was never used, instead of the key of its loop. */
  readonly hasNewKeys?: boolean
}

export interface ContendWork {
  readonly kind: "contend" | "semaphore"
  readonly key: string
  readonly permits: number
  /** In each process. */
  readonly waiters: number
  readonly holdMillis: number
  /** How long the waiters repeat their turns. With 0 each takes one turn. */
  readonly millis: number
}

export interface FanoutWork {
  readonly kind: "fanout"
  readonly ids: ReadonlyArray<string>
  /** The number of callers in each process, for each id. */
  readonly callers: number
  readonly jobMillis: number
  readonly payloadBytes: number
}

/** All processes ask for the same id at each interval, whether or not their earlier calls have ended. */
export interface SteadyWork {
  readonly kind: "steady"
  /** One for each interval. */
  readonly ids: ReadonlyArray<string>
  readonly intervalMillis: number
  readonly jobMillis: number
  readonly payloadBytes: number
}

/** The first viewer of the first process starts the source. The others come halfway through `waitMillis`. */
export interface StreamWork {
  readonly kind: "stream"
  readonly id: string
  /** How many run concurrently. */
  readonly streams: number
  /** Their number for each stream, in each process. */
  readonly viewers: ReadonlyArray<number>
  readonly parts: number
  /** The pause before the first part. */
  readonly waitMillis: number
  /** The pause after each part. */
  readonly intervalMillis: number
  readonly isKept: boolean
}

/** An HTTP server makes one call for each request. */
export interface ServeWork {
  readonly kind: "serve"
  readonly call: CallKind
  /** The number of ids that the requests take in turn. With `undefined`, each takes a new one. */
  readonly ids: number | undefined
  readonly payloadBytes: number
  readonly connections: number
  readonly millis: number
}

/** Services with their own connections, each making one call at a time, so that no call is batched with another. */
export interface FleetWork extends Pick<ServeWork, "call" | "ids" | "payloadBytes"> {
  readonly kind: "fleet"
  readonly services: number
  /** How long the services repeat their calls. With 0 each makes one. */
  readonly millis: number
}

export interface ReadWork {
  readonly kind: "read"
  /** Each call takes the next one, whichever caller makes it. */
  readonly ids: ReadonlyArray<string>
  readonly callers: number
  readonly payloadBytes: number
  /** Whether each row has a date and bytes. Caches that store JSON return those as text and as a list of numbers. */
  readonly hasBuiltIns: boolean
  /** How long the callers repeat their calls. With 0 each makes one, and with "once" they read each id once. */
  readonly millis: number | "once"
}

/** Each turn forgets an id, fills it again, and has one hit. */
export interface RewriteWork extends Pick<ReadWork, "ids" | "callers" | "payloadBytes"> {
  readonly kind: "rewrite"
  readonly millis: number
}

export interface HoldWork {
  readonly kind: "hold"
  readonly keys: ReadonlyArray<string>
  readonly ttlMillis: number
}

export type Work =
  | CycleWork
  | ContendWork
  | FanoutWork
  | SteadyWork
  | StreamWork
  | ServeWork
  | FleetWork
  | ReadWork
  | RewriteWork
  | HoldWork

export type Order =
  /** `url` is that of the server, or of the proxy before it. */
  | { readonly type: "prepare"; readonly work: Work; readonly url: string }
  /** The start, by the clock of `monotonicMicros`, and the index of the process among those that play. */
  | { readonly type: "go"; readonly startAt: number; readonly index: number }
  | { readonly type: "report" }

export interface Run {
  readonly id: string
  readonly startedAt: number
  readonly endedAt: number
}

/** The result of one process. Times are those of `monotonicMicros`. */
export interface Done {
  readonly startedAt: number
  readonly endedAt: number
  /** How often the protected code has run. */
  readonly executions: number
  /** How many callers got what they had requested. */
  readonly landed: number
  readonly turns: ReadonlyArray<Turn>
  /** The runs of shared jobs. */
  readonly runs: ReadonlyArray<Run>
  /** How long each call of a `SteadyWork` took, from the time at which it was due, or each part to reach each viewer. */
  readonly callMillis: ReadonlyArray<number>
  /** The processor time of this process. A busy machine hardly changes it. */
  readonly cpuMicros: number
  /** The commands that this process has sent, by name. */
  readonly sent: Readonly<Record<string, number>>
}

/** The cost of held locks in one process. */
export interface Held {
  readonly heapBytes: number
  readonly delayP99: number
}
