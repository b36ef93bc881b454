/** What to tell the user about a URL that works, but perhaps not as its author expects. */
import type { ClientOptions } from "../driver/clients.js"
import type { Url } from "./url.js"

/** `dlock` prints the log lines that begin with these words. */
const subject = "effect-dlock: option `url`"

/** One warning for everything that was ignored. It quotes no value, and no name that could be part of a password. */
export const warningsOf = ({ ignored, ignoresPath }: Url, { tls }: ClientOptions): ReadonlyArray<string> => {
  const names = ignored.filter(({ mayBeSecret }) => !mayBeSecret).map(({ name }) => `\`${name}\``)
  const all = [
    ...new Set(names),
    ...names.length < ignored.length ? ["an option whose name could be part of a password"] : [],
    ...ignoresPath ? ["the end of the path"] : []
  ]
  if (all.length === 0) return []
  const aboutTls = names.some((name) => /ssl|tls/i.test(name)) ? `. TLS is ${tls ? "on" : "off"}` : ""
  return [`${subject} has unknown, invalid or overruled parts, which were ignored: ${all.join(", ")}${aboutTls}`]
}
