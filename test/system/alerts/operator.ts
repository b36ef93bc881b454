/** Plays a scenario on a real Redis, and collects what an operator sees of it: the log, the metrics and the alerts. */
import * as TestEdition from "#test-edition"
import { Dlock, DlockPromise } from "effect-dlock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { inspect } from "node:util"
import { redis } from "../../support/faults.js"
import { longTtl } from "../../support/longTtl.js"
import type { RedisServer } from "../../support/redisServer.js"
import { until } from "../../support/until.js"
import { ask } from "../servers/topologies.js"
import type { Series } from "./promtool.js"

export interface Process {
  readonly dlock: Dlock.Service
  /** Builds a layer, such as that of a leader, which closes with the process. */
  readonly run: (layer: Layer.Layer<never, unknown, Dlock.Dlock>) => Effect.Effect<unknown, unknown>
  readonly close: Effect.Effect<void>
}

export interface World {
  readonly server: RedisServer
  readonly send: (command: string, ...words: ReadonlyArray<string | number>) => Effect.Effect<unknown>
  readonly start: (options?: Dlock.Options & { readonly url?: string }) => Effect.Effect<Process, unknown, Scope.Scope>
  readonly promises: Effect.Effect<DlockPromise.Instance, never, Scope.Scope>
  /** The warnings and errors so far, with everything that a logger could print of them. */
  readonly lines: ReadonlyArray<string>
  readonly untilLogged: Effect.Effect<unknown>
}

export type Scenario = (world: World) => Effect.Effect<unknown, unknown, Scope.Scope>

export type Scrape = ReadonlyMap<string, number>

export const scrape: Effect.Effect<Scrape> = Effect.promise(async () => {
  const text = await DlockPromise.make(Dlock.layerMemory).metrics()
  return new Map(Array.from(text.matchAll(/^(dlock_.*) (\S+)$/gm), ([, name = "", value]) => [name, Number(value)]))
})

const worldOn = (server: RedisServer, lines: Array<string>): World => ({
  server,
  lines,
  send: (command, ...words) => ask(server, (client) => client.call(command, ...words)),
  untilLogged: until(() => lines.length > 0),
  start: (options) =>
    Effect.gen(function*() {
      const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
      const layer = Dlock.layerRedis({ url: server.url, ttl: longTtl, ...options })
      const context = yield* Layer.buildWithScope(layer, scope)
      const dlock = Context.get(context, Dlock.Dlock)
      if (options?.url === undefined) yield* Effect.repeat(dlock.health, { until: ({ isSubscribed }) => isSubscribed })
      const run: Process["run"] = (layer) => Effect.provide(Layer.buildWithScope(layer, scope), context)
      return { dlock, run, close: Scope.close(scope, Exit.void) }
    }),
  promises: Effect.gen(function*() {
    const keep = (line: string) => void lines.push(line)
    const locks = DlockPromise.make({ url: server.url, logger: { info: () => {}, warn: keep, error: keep } })
    yield* Effect.addFinalizer(() => Effect.promise(() => locks.close()))
    yield* until(() => locks.health(), ({ isSubscribed }) => isSubscribed)
    return locks
  })
})

export interface Seen {
  readonly lines: ReadonlyArray<string>
  readonly before: Scrape
  /** Taken while the scope of the scenario is still open. */
  readonly after: Scrape
}

export const watch = (scenario: Scenario): Effect.Effect<Seen, unknown> => {
  const lines: Array<string> = []
  const keep = ({ level, ...rest }: TestEdition.Logged) =>
    void (/warn|error/i.test(level) && lines.push(inspect(rest, { depth: 9, breakLength: Infinity })))
  return Effect.gen(function*() {
    const [server, before] = [yield* redis, yield* scrape]
    yield* scenario(worldOn(server, lines))
    return { before, after: yield* scrape, lines: [...lines] }
  }).pipe(Effect.scoped, TestEdition.loggedTo(keep))
}

const isCounter = (name: string): boolean => /_total|_bucket|_sum|_count/.test(name)

const countsFailures = /^dlock_\w*(?:failures|dropped|lost|errors|retries|restarts)_total/

/** The counters of failures that have moved, with how much. */
export const failuresIn = ({ after, before }: Omit<Seen, "lines">): Readonly<Record<string, number>> =>
  Object.fromEntries(
    Array.from(after, ([name, value]) => [name, value - (before.get(name) ?? 0)] as const)
      .filter(([name, change]) => countsFailures.test(name) && change > 0)
      .map(([name, change]) => [name.replace(/\{\w+="(\w+)"\}/, " $1"), change])
  )

const hour = Array.from({ length: 61 }, (_, minute) => minute)

/** An hour in which the scenario happens in these minutes, by default in each. Its gauges stay as it has left them. */
export const hourOf = ({ after, before }: Seen, minutes: ReadonlyArray<number> = hour): Series =>
  Object.fromEntries(Array.from(after, ([name, value]) => {
    const step = value - (before.get(name) ?? 0)
    const at = (now: number) => isCounter(name) ? step * minutes.filter((minute) => minute <= now).length : value
    return [name, hour.map(at).join(" ")]
  }))
