/** Addresses that lead to another server on each host, such as a sidecar. Names are not resolved. */
import { hostName } from "../diagnostics/processName.js"
import { makeSecret } from "../util/tokens.js"
import { lazy } from "../util/values.js"

/** Loopback, unspecified and link-local addresses, in the form to which `URL` normalizes them. */
const local = [
  /(?:^|\.)localhost(?:\.localdomain)?\.?$/,
  /^ip6-(?:localhost|loopback)$/,
  /^(?:0|127|169\.254)(?:\.\d+)+$/,
  /^\[(?:::1?|::ffff:(?:0|7f\w\w|a9fe):\w+|fe[89ab]\w:.*)\]$/
]

const isLocal = (hostname: string): boolean => local.some((pattern) => pattern.test(hostname))

const thisProcess = lazy(makeSecret)

/** Identifies this host if the url's server depends on it. A host without a name of its own shares with no other. */
export const hostFor = (url: URL): string | undefined => {
  if (!isLocal(url.hostname)) return undefined
  const name = hostName()
  return !name || isLocal(name) ? thisProcess() : name
}
