/** Whether the options of `DlockPromise.make` ask for TLS, and whether its connection uses it. */
import * as Redacted from "effect/Redacted"
import type { Options } from "../../DlockPromise.js"
import { readUrl } from "../redis/address/url.js"
import { asksForTls } from "../redis/address/urlQuery.js"

const isTlsSwitch = (name: string, value: unknown): boolean =>
  asksForTls(
    `${name.replace(/^(redis|valkey)|(options|config)$/gi, "")}=${typeof value === "string" ? value : Boolean(value)}`
  )

/** Where node-redis, BullMQ, ioredis clusters and applications keep their `tls`. */
const group = /^(socket|connection|redis|valkey)_?(options|config)?$/i

export const requestsTls = (name: string, value: unknown): boolean =>
  group.test(name) ? isTlsSwitch("tls", Object(value).tls) : isTlsSwitch(name, value)

export const usesTls = ({ client, redis, url }: Options): boolean => {
  if (client === undefined) {
    return Boolean(redis?.tls || readUrl(Redacted.isRedacted(url) ? Redacted.value(url) : url).parts["tls"])
  }
  const { redisOptions, socket, tls } = Object(Object(client).options)
  return Boolean(tls || redisOptions?.tls || socket?.tls)
}
