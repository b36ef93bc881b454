/** Lets `Fencing.write` use a client of node-redis. */
import type { Evaluating } from "../redis/driver/clients.js"
import { keyPrefixOf } from "../redis/userClients/nodeRedis.js"
import type { NodeRedisClient } from "../redis/userClients/otherClients.js"
import { driverOf } from "./options.js"

export const toEvaluating = (client: unknown): Evaluating => {
  // SAFETY: `driverOf` checks the shape of the client.
  if (driverOf(client) === "ioredis") return client as Evaluating
  const nodeRedis = client as NodeRedisClient
  const prefix = keyPrefixOf(nodeRedis)
  const evaluate = (lua: string, keysCount: number, ...rest: ReadonlyArray<string | number | Buffer>) => {
    const args = rest.map((arg, i) => i < keysCount ? `${prefix}${arg}` : typeof arg === "number" ? String(arg) : arg)
    // SAFETY: node-redis takes buffers too.
    return nodeRedis.sendCommand(["EVAL", lua, String(keysCount), ...args as Array<string>])
  }
  // SAFETY: this is the only overload of `eval` that `Fencing.write` calls.
  const adapted = { eval: evaluate as Evaluating["eval"], options: { keyPrefix: prefix } }
  return adapted
}
