/** The guarantees of the public modules, on each client. */
import { Redis } from "ioredis"
import { locks } from "../../api/lock/suites.js"
import { redisUrl } from "../../support/needs.js"
import { onRedis } from "../../support/processes.js"
import { clients } from "./clients.js"
import "./preload.js"

const url = redisUrl()

const forget = async (keys: ReadonlyArray<string>) => {
  const client = new Redis(url)
  await client.del(...keys).finally(() => client.disconnect())
}

for (const [name, layer] of Object.entries(clients)) {
  locks(onRedis({ name, servers: 1 }, () => layer({ url }), forget))
}
