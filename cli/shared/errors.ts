/** Turns an error into an exit code and one line of text. */
import * as CliError from "effect/cli/CliError"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import type { LockLostError } from "../../src/DlockError.js"
import { BackendError, InvalidKeyError, LockAcquisitionError } from "../../src/DlockError.js"

/** The exit codes of `dlock` itself. A command that it runs has its own. */
export const exitCodes = {
  usage: 2,
  unavailable: 69,
  bug: 70,
  notAcquired: 75,
  stopped: 76,
  notStarted: 126
}

/** The library throws a defect for an invalid option. */
const isUsageError = (error: unknown): boolean =>
  CliError.isCliError(error) || error instanceof InvalidKeyError || error instanceof UsageError ||
  error instanceof TypeError && error.message.startsWith("effect-dlock: ")

export const exitCodeOf = (error: unknown): number => {
  if (isUsageError(error)) return exitCodes.usage
  if (error instanceof BackendError) return exitCodes.unavailable
  if (error instanceof LockAcquisitionError) return exitCodes.notAcquired
  if (error instanceof CommandError) return error.reason === "NotStarted" ? exitCodes.notStarted : exitCodes.stopped
  return exitCodes.bug
}

/** Names in the API, and their names on the command line. */
const names: ReadonlyArray<readonly [api: string, cli: string]> = [
  ["effect-dlock: ", ""],
  ["RedisLayer.layerCluster", "a URL like redis+cluster://host:6379"],
  ["RedisLayer.layer", "a URL like redis://host:6379"],
  ["option `url`", "the URL in --url or REDIS_URL"],
  ["option `sentinels`", "sentinels in --url or REDIS_URL"],
  ["option `prefix`", "--prefix or DLOCK_PREFIX"],
  ["option `graceAfterRestart`", "--grace-after-restart or DLOCK_GRACE_AFTER_RESTART"],
  ["option `lockDelay`", "--lock-delay or DLOCK_LOCK_DELAY"],
  ["flag --grace-after-restart", "--grace-after-restart or DLOCK_GRACE_AFTER_RESTART"],
  ["flag --lock-delay", "--lock-delay or DLOCK_LOCK_DELAY"],
  ["flag --replicas", "--replicas or DLOCK_REPLICAS"],
  ["at least `ttl`", "at least --ttl"],
  ["`wait`", "--wait"],
  ["option `duration`", "--for"],
  [", or set `tls.servername`", ""],
  [" or `tls.ca`", ""],
  [
    "check `sentinelTLS`, because they ignore the `ca` and `servername` in `tls`",
    "check their certificates, and trust a private authority with NODE_EXTRA_CA_CERTS"
  ]
]

/** By the text of a cause. Any other has a remedy of its own, or none on the command line. */
const backendAdvice: ReadonlyArray<readonly [cause: RegExp, advice: string]> = [
  [/\bconnect E(CONNREFUSED|NOENT)\b/, "Start Redis, or set its address with --url or REDIS_URL"],
  [
    /\b(getaddrinfo E|connect E(TIMEDOUT|HOSTUNREACH|NETUNREACH))|^cannot connect to Redis at \S+ within /,
    "Check the network, and the address in --url or REDIS_URL"
  ],
  [/did not answer within `commandTimeout` \([^)]*\)$/, "Check the server, or set its address with --url or REDIS_URL"],
  [
    /(?<!sentinels require a different password: )\b(NOAUTH|WRONGPASS|NOPERM)\b|ACL failure|user executing the script/,
    "Check the user and the password in REDIS_URL, and the permissions of that user"
  ],
  [/\bREADONLY\b/, "Try again after a failover, or set the primary's address with --url or REDIS_URL"],
  [/Protocol error/, "Check the address in --url or REDIS_URL"],
  [
    /\b(BUSY|CLUSTERDOWN|LOADING|MASTERDOWN|NOREPLICAS|TRYAGAIN)\b|max number of clients reached|confirmed within/,
    "Try again later"
  ]
]

export const causeOf = ({ cause }: BackendError): string => cause instanceof Error ? cause.message : String(cause)

/** A server that hangs still runs the command when it continues. */
const mayStillRelease = ({ operation, outcome, reason }: BackendError): boolean =>
  ["askRelease", "forceRelease"].includes(operation) && outcome === "Unknown" && reason !== "Refused"

const messageOf = (error: unknown): string => {
  if (!(error instanceof Error)) return String(error)
  if (!(error instanceof BackendError)) return error.message
  const [, advice] = backendAdvice.find(([cause]) => cause.test(causeOf(error))) ?? []
  const consequence = mayStillRelease(error) && "The release may still be applied"
  return `${[causeOf(error), consequence, advice].filter(Boolean).join(". ")}.`
}

/** Describes an error on one line, naming flags instead of API options. */
export const formatError = (error: unknown): string =>
  names.reduce((text, [api, cli]) => text.replaceAll(api, cli), messageOf(error)).replace(/\s+/g, " ").trim()

/**
 * - `Lost`: the lock was lost or about to be, so the command was stopped.
 * - `Unwatched`: the watchdog has died, so the command was stopped.
 * - `NotStarted`: the command has not run.
 */
export class CommandError extends Data.TaggedError("CommandError")<{
  readonly reason: "Lost" | "Unwatched" | "NotStarted"
  readonly message: string
}> {}

const lossDescriptions: Partial<Record<LockLostError["reason"], string>> = {
  Revoked: "another process released it",
  Superseded: "Redis no longer knows it"
}

export const lockLost = (key: string, reason: LockLostError["reason"], ttl: Duration.Duration): CommandError =>
  new CommandError({
    reason: "Lost",
    message: `The lock on "${key}" was lost while the command ran: ${
      lossDescriptions[reason] ?? `it was not renewed in time (--ttl is ${Duration.format(ttl)})`
    }.`
  })

export const notStarted = (why: string): CommandError =>
  new CommandError({ reason: "NotStarted", message: `The command was not started: ${why}.` })

/** An invalid argument that only shows after parsing, such as a port that is in use. */
export class UsageError extends Error {}
