/** Reads the text of an error of Redis or of a driver, and makes it clear and free of secrets. */
import { stacklessError } from "../../port/errors.js"

/**
 * What precedes the code or the text of a refusal. Inside a script, Redis 6 puts the position there, which `locate` may
 * have rewritten.
 */
const preamble = /^(?:ERR )?(?:Error running script \([^)]*\): )?(?:@?user_script: ?(\d+): |\w+\.lua:\d+: )*-?/

/** Later versions put the position last. A key cannot imitate it, because the library chooses how its keys end. */
const finalPosition = / script: (?:\w+, )?on @user_script:(\d+)\.?\s*$/

/** Where a refusal may begin to repeat text of the user: at a quote, a key, an address, or the name of an ACL user. */
const userText = /(?:(?<!\w)['"`]|(?<!\S)\S+:\S|\bUser ).*/s

/** The part of a refusal that only the server has written. Nothing else may be searched for words. */
export const serverWordsOf = (message: string): string => message.replace(preamble, "").replace(userText, "")

/** Returns the code of a refusal, also of one inside a script. */
export const codeOf = (message: string): string =>
  /^([A-Z]+) /.exec(message.replace(preamble, ""))?.[1] ?? (message.startsWith("ERR ") ? "ERR" : "")

/** The line at which a script has stopped, if the error has one. */
export const scriptLineOf = (error: unknown): string | undefined => {
  const message = messageOf(unwrap(error))
  return preamble.exec(message)?.[1] ?? finalPosition.exec(message)?.[1]
}

/**
 * Returns the error of the server. A client of a cluster wraps it in an error that says only that the client gave up.
 */
export const unwrap = (error: unknown): unknown =>
  error instanceof Error && "lastNodeError" in error ? error.lastNodeError ?? error : error

export const tooManyRedirections = /^Too many Cluster redirections\. Last error: (?:\w+: )?/

/** If a host has several addresses, Node reports one error for each, inside an error without a message. */
const messageOf = (error: unknown): string => {
  if (!(error instanceof Error)) return String(error)
  if (error.message !== "") return error.message
  if (error instanceof AggregateError && error.errors.length > 0) return error.errors.map(messageOf).join(", ")
  return "code" in error ? String(error.code) : error.name
}

/**
 * Where a text can repeat secrets. Redis lists the arguments of an unknown command, and ioredis quotes a reply that it
 * did not expect, such as a message with its tokens.
 */
const quotedData = /(?:,? with args beginning with|\.? Last reply):.*$/s

/** The secret part of the name of an inbox (R19, secret tokens). Redis repeats it when an ACL forbids the channel. */
const inboxId = /(?<=:inbox:)[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g

/**
 * Returns only the text of the driver's error, without secrets. Its property `command` contains the arguments, and so
 * tokens and passwords.
 */
export const safeMessageOf = (given: unknown): string =>
  messageOf(unwrap(given))
    .replace(tooManyRedirections, "")
    .replace(quotedData, "")
    .replace(inboxId, "…")
    .replace(/\.\s*$/, "")

/** Replaces messages of Redis with clearer ones, by code. */
const clearerMessages: Readonly<Record<string, string>> = {
  NOAUTH:
    "NOAUTH: the server requires a password. Set it in the url, redis://user:password@host, or in the option `password`",
  MOVED:
    "MOVED: the server belongs to a cluster. Use RedisLayer.layerCluster, or a url that begins with redis+cluster://",
  WRONGPASS:
    "WRONGPASS: the user or the password is wrong. In a url, a password needs a colon before it: redis://:password@host"
}

/** Explains what to do if a service does not have one of these commands. */
const missingCommandAdvice: Readonly<Record<string, string>> = {
  info: "the server does not have the command INFO. Set the ioredis option `enableReadyCheck` to false, " +
    "and on a client of your own also `disableClientInfo` to true. Set no `connectionName`",
  wait: "the server does not have the command WAIT, which the option `replicas` needs"
}

const missingCommand = /^ERR (?:unknown command|command is not available)\W+(\w+)/i

export const lacksCluster = (message: string): boolean => serverWordsOf(message).includes("cluster support disabled")

export const clearerMessage = (message: string): string | undefined =>
  lacksCluster(message)
    ? "the server does not belong to a cluster. Use RedisLayer.layer, or a url that begins with redis://"
    : message.startsWith("Reached the max retries per request limit")
    ? "the connection was lost before Redis answered"
    : clearerMessages[codeOf(message)] ?? missingCommandAdvice[missingCommand.exec(message)?.[1]?.toLowerCase() ?? ""]

/** The driver's error after it has tried all sentinels without success. */
export const sentinelsUnreachable = /^All sentinels are unreachable(?:.* Last error: (.*))?/s

export const noSentinel = "no sentinel returned its address"

/** Explains an error, or returns the driver's text if there is no better one. */
export const explain = (error: unknown): string => {
  const message = safeMessageOf(error)
  const [matched, why] = sentinelsUnreachable.exec(message) ?? []
  if (matched === undefined) return clearerMessage(message) ?? message
  if (why === undefined) return noSentinel
  if (serverWordsOf(why).includes("No such master")) {
    return "the sentinels do not know a primary of that name. Check the option `name`"
  }
  return /^(NOAUTH|WRONGPASS)/.test(why)
    ? `the sentinels require a different password: ${why}. Check the option \`sentinelPassword\``
    : `${noSentinel}: ${why}. Check the option \`sentinels\``
}

/** Creates the cause of a failure. If its text is not the driver's, the driver's text becomes its own cause. */
export const causeOf = (message: string, error?: unknown): Error => {
  if (error === undefined || message === safeMessageOf(error)) return stacklessError(message)
  return stacklessError(message, stacklessError(safeMessageOf(error)))
}
