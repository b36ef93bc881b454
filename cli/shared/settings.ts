/** The flags that all commands share: the address of Redis, the prefix of the locks, and the output format. */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Config from "effect/Config"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Dlock from "../../src/Dlock.js"
import { prefixWarning } from "../../src/internal/util/text.js"
import * as PubSubLayer from "../../src/PubSubLayer.js"
import { redisAt, warn } from "./connection.js"
import { toDuration } from "./flags.js"

const url = Flag.Redacted("url").pipe(
  Flag.withDescription(
    "The URL of Redis, such as redis://localhost:6379. If it contains a password, set REDIS_URL instead"
  ),
  Flag.withFallbackConfig(Config.Redacted("REDIS_URL")),
  Flag.withDefault(Redacted.make("redis://localhost:6379"))
)

/** A setting that must be the same in all processes. A variable can set it for a whole container. */
const fleetFlag = (name: string, variable: string, description: string): Flag.Flag<string> =>
  Flag.String(name).pipe(
    Flag.withDescription(`${description}. Defaults to ${variable}`),
    Flag.withFallbackConfig(Config.String(variable))
  )

const fleetDuration = (...names: Parameters<typeof fleetFlag>): Flag.Flag<Duration.Duration> =>
  toDuration(fleetFlag(...names)).pipe(Flag.withDefault(Duration.zero))

const prefix = fleetFlag("prefix", "DLOCK_PREFIX", "The `prefix` of your programs").pipe(Flag.withDefault("dlock"))

const graceAfterRestart = toDuration(fleetFlag(
  "grace-after-restart",
  "DLOCK_GRACE_AFTER_RESTART",
  "The `graceAfterRestart` of your programs: how long a restarted Redis grants nothing new"
)).pipe(Flag.withDefault(undefined))

const lockDelay = fleetDuration(
  "lock-delay",
  "DLOCK_LOCK_DELAY",
  "The `lockDelay` of your programs: how long a key stays unavailable after its lock was lost"
)

const replicas = fleetFlag(
  "replicas",
  "DLOCK_REPLICAS",
  "The `replicas.count` of your programs: how many replicas must confirm a lock"
).pipe(
  Flag.withMetavar("integer"),
  Flag.filterMap(
    (text) => /^\d{1,3}$/.test(text.trim()) ? Option.some(Number(text)) : Option.none(),
    () => "the number of replicas, or 0"
  ),
  Flag.withDefault(0)
)

const json = Flag.Boolean("json").pipe(
  Flag.withDescription("Print one JSON object per line, with durations in milliseconds"),
  Flag.withDefault(false)
)

export const dlock = Command.make("dlock").pipe(
  Command.withSharedFlags({ graceAfterRestart, json, lockDelay, prefix, replicas, url })
)

/** Leaves time for more attempts within the ttl. */
const confirmationTimeout = (ttl: Duration.Duration): Duration.Duration =>
  Duration.min(Duration.seconds(1), Duration.times(ttl, 0.25))

interface Options {
  /** The ttl of the locks that this command acquires. */
  readonly ttl?: Duration.Duration
  /** How long to wait for a silent server. The default is short, because a user is waiting. */
  readonly commandTimeout?: Duration.Duration
}

/** Provides the service that the flags describe. */
export const connected = ({ commandTimeout = Duration.seconds(3), ttl: given }: Options = {}) =>
  Layer.unwrap(Effect.map(dlock, ({ graceAfterRestart, lockDelay, prefix, replicas, url }) => {
    // The library logs this too, but the command line has turned its log off.
    const warning = prefixWarning(prefix)
    if (warning !== undefined) warn(warning)
    // Until the programs have noted their grace on a restarted server, a release goes by that of the default `ttl`.
    const ttl = given ?? Duration.seconds(graceAfterRestart === undefined ? 10 : 1)
    return Dlock.layerOptions({
      commandTimeout,
      lockDelay,
      prefix,
      ttl,
      graceAfterRestart,
      ...replicas === 0 ? {} : { replicas: { count: replicas, timeout: confirmationTimeout(ttl) } }
    }).pipe(
      Layer.provide(PubSubLayer.layer),
      Layer.provideMerge(redisAt(url))
    )
  }))
