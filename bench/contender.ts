/** The interface of a `Contender`: a library, or something to compare it with. Worker processes play it. */

/** Acquires and releases uncontended locks: each key in a loop of its own, or all keys in one call. */
export interface Cycles {
  readonly keys: ReadonlyArray<string>
  /** The key that a loop of single locks takes in its next turn: its own, or a new one. */
  readonly nextKey: (own: string) => string
  /** Each loop takes one turn, and further turns while this returns true. */
  readonly again: () => boolean
  /** Must be called once in each turn, while the lock is held. */
  readonly body: () => void
}

/** Waiters that acquire a lock, or one of several permits, in turns. */
export interface Contention {
  readonly key: string
  /** For a lock this is 1. */
  readonly permits: number
  readonly waiters: number
  readonly holdMillis: number
  /** Each waiter takes one turn, and further turns while this returns true. */
  readonly again: () => boolean
  readonly record: (turn: Turn) => void
}

/** One hold of the lock, with times of `monotonicMicros`. */
export interface Turn {
  /** The number of the waiter in its process. */
  readonly waiter: number
  readonly fence: number | undefined
  readonly askedAt: number
  readonly enteredAt: number
  readonly leftAt: number
}

/** Callers that share the outcome of one job for each id. */
export interface Flights {
  readonly ids: ReadonlyArray<string>
  readonly callers: number
  readonly job: (id: string) => Promise<string>
  /** Every caller must pass the outcome that it got. */
  readonly landed: (result: string) => void
}

/** One viewer of a shared stream of texts. */
export interface View {
  readonly id: string
  /** Whether the parts are cached after the end. */
  readonly isKept: boolean
  readonly source: () => AsyncGenerator<string, void>
  /** Gets all that arrives. One text may have several parts. */
  readonly onText: (text: string) => void
}

/** A cached result. It is a list of records, because parsing one long string costs much less. */
export type Products = ReadonlyArray<{ readonly id: number; readonly name: string; readonly price: number }>

/** Callers that read results through a cache, each in a loop of its own. */
export interface Reads {
  readonly callers: number
  readonly nextId: () => string
  /** Each caller takes one turn, and further turns while this returns true. */
  readonly again: () => boolean
  /** Runs after a miss. */
  readonly job: () => Promise<Products>
  /** Every caller must pass each result that it got. */
  readonly landed: (result: Products) => void
}

/** Single calls, as the handler of an HTTP request makes them. Each resolves with the result of its job. */
export type Calls = Partial<Record<CallKind, (id: string, job: Reads["job"]) => PromiseLike<Products>>>

/** Whether the job runs under a lock, behind a cache, or is shared without one. */
export type CallKind = "lock" | "cached" | "fanout"

/** A contender in one process. It omits the kinds of work that it cannot do. */
export interface Session {
  readonly cycle?: ((work: Cycles) => Promise<unknown>) | undefined
  readonly multi?: ((work: Cycles) => Promise<unknown>) | undefined
  readonly contend?: ((work: Contention) => Promise<unknown>) | undefined
  readonly semaphore?: ((work: Contention) => Promise<unknown>) | undefined
  readonly fanout?: ((work: Flights) => Promise<unknown>) | undefined
  readonly view?: ((work: View) => Promise<unknown>) | undefined
  readonly read?: ((work: Reads) => Promise<unknown>) | undefined
  readonly calls?: Calls | undefined
  /** Removes a result from the cache. */
  readonly forget?: ((id: string) => PromiseLike<unknown>) | undefined
  /** Acquires the locks and renews them. Resolves with a function that releases them. */
  readonly hold?: ((keys: ReadonlyArray<string>, ttlMillis: number) => Promise<() => Promise<unknown>>) | undefined
}

export interface Contender {
  readonly name: string
  /** Its configuration, with the reasons. */
  readonly options: string
  /** The major version of Effect in its process. Defaults to 4. */
  readonly edition?: 3 | 4
  /** The number of independent servers. `open` gets their urls in one text, with spaces between. Defaults to 1. */
  readonly servers?: number
  readonly open: (url: string) => Promise<Session>
}
