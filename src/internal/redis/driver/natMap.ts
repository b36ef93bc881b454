/** The option `natMap`, for the addresses that sentinels and the servers of a cluster announce. */
import type { Address } from "./driver.js"

/** Translates the addresses that servers announce, by `host:port`, into those that this process can reach. */
export type NatMap = Readonly<Record<string, Address>> | ((announced: string) => Address | null)

export const translate = (address: Address, natMap: NatMap | undefined): Address => {
  const announced = `${address.host}:${address.port}`
  const { host, port } = (typeof natMap === "function" ? natMap(announced) : natMap?.[announced]) ?? address
  return { host, port }
}
