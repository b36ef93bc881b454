/**
 * Validates the keys of locks, and encodes them as parts of Redis keys. The encoding is one-to-one: two different
 * combinations of prefix, kind and key never share a Redis key.
 *
 * All Redis keys of one lock have the same hash tag, so a script can use them together on a cluster. If the user's key
 * contains a `{tag}`, that is the hash tag. Redis finds it between the first `{` and the next `}`.
 */
import * as Result from "effect/Result"
import { InvalidKeyError } from "../../DlockError.js"

export const maxBytes = 1024

const utf8 = new TextEncoder()

/**
 * The kind is part of the Redis key, so `lock("x")` and `semaphore("x")` never count each other's permits (R12,
 * semaphore limits).
 */
export type Kind = LeaseKind | "flight"

/** The kinds that a lease can be for. */
export type LeaseKind = "lock" | "semaphore" | "readWriteLock"

/** Identifies a lock, semaphore, read-write lock or flight within a process. */
export const nameOf = ({ key, kind }: { readonly kind: Kind; readonly key: string }): string => `${kind}:${key}`

/** UTF-8 needs 1 to 3 bytes for a UTF-16 unit, so the bytes of most texts need not be counted. */
export const isTooLong = (text: string): boolean =>
  text.length * 3 > maxBytes && (text.length > maxBytes || utf8.encode(text).length > maxBytes)

/** Returns the key if it is valid, or the reason why it is not. */
export const validate = (key: unknown): Result.Result<string, InvalidKeyError> => {
  if (typeof key !== "string") return invalid(`of type ${typeof key}`, "NotAString")
  if (key.length === 0) return invalid(key, "Empty")
  if (isTooLong(key)) return invalid(key, "TooLong")
  if (!key.isWellFormed()) return invalid(key, "NotWellFormed")
  return Result.succeed(key)
}

const invalid = (key: string, reason: InvalidKeyError["reason"]) =>
  Result.fail(new InvalidKeyError({ key: key.slice(0, 64), reason }))

/**
 * Encodes the characters that mean something next to a prefix. `:` ends it, braces begin a hash tag, and a blank ends
 * the name of an inbox in the record of a lock.
 */
export const encodePrefix = (prefix: string): string => prefix.replace(/[%:{}\s]/g, encodeURIComponent)

/**
 * The part of a Redis key that names the lock. It is `{key}`, with percent-encoded braces inside. A key with a hash tag
 * of its own becomes `=key` and is not encoded. The first character distinguishes the two.
 */
export const encodeKey = (key: string): string =>
  !special.test(key) ? `{${key}}` : hasHashTag(key) ? `=${key}` : `{${key.replace(/[%{}]/g, encodeURIComponent)}}`

const special = /[%{}]/

/** The common beginning of all Redis keys of one lock or flight. The prefix is encoded already. */
export const redisName = (prefix: string, kind: Kind, key: string): string => `${prefix}:${kind}:${encodeKey(key)}`

/** The reverse of `encodeKey`. */
export const decodeKey = (encoded: string): string =>
  encoded.startsWith("=") ? encoded.slice(1) : encoded.slice(1, -1).replace(/%(25|7B|7D)/g, decodeURIComponent)

/**
 * The lock or flight that a Redis key belongs to, and which of its keys this is. Undefined for a key of another
 * program. The prefix is encoded already.
 */
export const parseRedisKey = (
  prefix: string,
  redisKey: string
): { readonly kind: Kind; readonly key: string; readonly part: string } | undefined => {
  if (!redisKey.startsWith(`${prefix}:`)) return undefined
  const [, kind, encoded, part] = /^(\w+):([{=].*):(\w+)$/s.exec(redisKey.slice(prefix.length + 1)) ?? []
  return isKind(kind) && encoded && part ? { kind, key: decodeKey(encoded), part } : undefined
}

export const leaseKinds: ReadonlyArray<LeaseKind> = ["lock", "semaphore", "readWriteLock"]

export const kinds: ReadonlyArray<Kind> = ["lock", "semaphore", "readWriteLock", "flight"]

export const isKind = (input: unknown): input is Kind => kinds.some((kind) => kind === input)

/** The text that decides the slot of a key in a cluster: that in its first braces, or else the whole key. */
export const hashTagOf = (key: string): string => {
  const open = key.indexOf("{")
  const close = open < 0 ? -1 : key.indexOf("}", open + 1)
  return close > open + 1 ? key.slice(open + 1, close) : key
}

/** Whether the user's key has a hash tag of its own. */
export const hasHashTag = (key: string): boolean => hashTagOf(key) !== key

/**
 * Sorts keys by the bytes of their Redis keys. The order is the same in every process, so two callers that each wait
 * for several keys cannot deadlock (R20, lock ordering).
 */
export const inOrder = (keys: ReadonlyArray<string>): Array<string> =>
  keys.map((key) => ({ key, encoded: encodeKey(key) }))
    .sort((a, b) => compareCodePoints(a.encoded, b.encoded))
    .map(({ key }) => key)

/** This is the order of the bytes in UTF-8. `<` compares UTF-16 units, which puts emoji before some letters. */
const compareCodePoints = (a: string, b: string): number => {
  let at = 0
  while (at < a.length && a.charCodeAt(at) === b.charCodeAt(at)) at++
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1)
}
