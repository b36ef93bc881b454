/** `DlockPromise` on a client of node-redis. */
import { assert, it } from "@effect/vitest"
import { DlockPromise } from "effect-dlock"
import { randomUUID } from "node:crypto"
import { inject } from "vitest"
import { rejectionOf } from "../promise/support.js"
import { load } from "./clients.js"

it.each(["redis", "redis5"] as const)("`fencedWrite` writes with %s, and refuses a former holder", async (name) => {
  const [client, key] = [(await load(name)).createClient({ url: inject("redisUrl") }), randomUUID()]
  await client.connect()
  const locks = DlockPromise.make({ client })
  const former = await locks.withLock(key, (lock) => lock)
  assert.strictEqual(await locks.withLock(key, (lock) => DlockPromise.fencedWrite(client, lock, key, "SET", 7)), "OK")
  const late = DlockPromise.fencedWrite(client, former, key, "SET", 1)
  assert.instanceOf(await rejectionOf(late), DlockPromise.LockLostError)
  await locks.close()
  assert.strictEqual(await client.sendCommand(["GETDEL", key]), "7")
  client.destroy()
})

it("`fencedWrite` puts the `keyPrefix` of node-redis before the key, and not before the value", async () => {
  const [options, key] = [{ url: inject("redisUrl"), keyPrefix: "app:" }, randomUUID()]
  const client = (await load("redis")).createClient(options)
  await client.connect()
  await DlockPromise.fencedWrite(client, { fencingToken: 1 }, key, "SET", "value")
  assert.strictEqual(await client.sendCommand(["GETDEL", `app:${key}`]), "value")
  client.destroy()
})
