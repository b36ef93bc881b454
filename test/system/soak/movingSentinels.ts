/** Rolling restarts in which sentinels get new addresses, as pods do. A port stands for an address. */
import * as Effect from "effect/Effect"
import * as fs from "node:fs"
import type { RedisServer } from "../../support/redisServer.js"
import { waitFor } from "../../support/until.js"
import { ask } from "../servers/topologies.js"
import { proxyTo } from "./topology.js"

/** A process gets its `natMap` when it starts, so all addresses exist beforehand. The oldest is then used again. */
const sparesCount = 6

export const movable = (name: string, sentinels: ReadonlyArray<RedisServer>) =>
  Effect.gen(function*() {
    // An address has the port that is announced, and an entrance that falls silent when the sentinel leaves.
    const inUse = yield* Effect.forEach(
      sentinels,
      (sentinel) => Effect.map(proxyTo(sentinel), (entrance) => ({ port: sentinel.port, entrance }))
    )
    const entrances = yield* Effect.replicateEffect(proxyTo(sentinels[0]!), sparesCount)
    const spares = entrances.map((entrance) => ({ port: entrance.port, entrance }))

    const move = (index: number) =>
      Effect.gen(function*() {
        const [sentinel, from, to] = [sentinels[index]!, inUse[index]!, spares.shift()!]
        from.entrance.stall()
        if (from.port !== sentinel.port) spares.push(from)
        yield* Effect.promise(() => sentinel.kill())
        const file = sentinel.args[0]!
        const settings = fs.readFileSync(file, "utf8").replace(/^sentinel announce-port .*\n/m, "")
        fs.writeFileSync(file, `${settings}sentinel announce-port ${to.port}\n`)
        to.entrance.retarget(sentinel.port)
        to.entrance.heal()
        inUse[index] = to
        yield* Effect.promise(() => sentinel.restart())
        const listsIt = (peers: unknown) => new RegExp(`"port"[,:]"${to.port}"`).test(JSON.stringify(peers))
        for (const other of sentinels.filter((one) => one !== sentinel)) {
          yield* ask(other, (client) => waitFor(() => client.call("SENTINEL", "SENTINELS", name), 60_000, listsIt))
        }
      })

    /** The first keeps its address, as behind a service. Otherwise a process that is cut off could lose them all. */
    const rollingRestart = Effect.gen(function*() {
      for (let index = sentinels.length - 1; index > 0; index--) yield* move(index)
      yield* Effect.promise(() => sentinels[0]!.restart())
    })

    return { addresses: [...inUse, ...spares], inUse, rollingRestart }
  })
