/** Names the mark that stands for the expired records of a server, or of a slot (R65, the high-water mark). */
import type { Connection } from "../driver/driver.js"
import { slotOf, tagOf } from "../driver/slots.js"

export interface HighWaterKeys {
  readonly ofServer: string
  /** The mark in the same slot as a key. */
  readonly beside: (key: string) => string
}

export const highWaterKeys = ({ client }: Connection, prefix: string): HighWaterKeys => {
  // A client adds its prefix only to the keys of a script, and these names are arguments.
  const keyPrefix = client.options.keyPrefix ?? ""
  const ofServer = `${keyPrefix}${prefix}:highwater`
  return { ofServer, beside: (key) => `${ofServer}:{${tagOf(slotOf(keyPrefix + key))}}` }
}
