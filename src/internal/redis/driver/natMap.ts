/** The option `natMap`, for the addresses that sentinels and the servers of a cluster announce. */
import { messageOf } from "../../diagnostics/foreignErrors.js"
import { stacklessError } from "../../port/errors.js"
import { fromDigits } from "../../util/text.js"
import type { Address } from "./driver.js"

/** Translates the addresses that servers announce, by `host:port`, into those that this process can reach. */
export type NatMap = Readonly<Record<string, Address>> | ((announced: string) => Address | null)

/** Returns an error if the function throws. The announced address is no substitute, because a stranger may have it. */
export const translate = (address: Address, natMap: NatMap | undefined): Address | Error => {
  const announced = `${address.host}:${address.port}`
  try {
    const { host, port } = (typeof natMap === "function" ? natMap(announced) : natMap?.[announced]) ?? address
    // A port from the environment is text, and would differ from the one that ioredis has parsed.
    return { host, port: fromDigits(port) }
  } catch (error) {
    return stacklessError(`\`natMap\` threw for ${announced}: ${messageOf(error)}`)
  }
}
