/** The servers and faults of the other simulations, behind one interface. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Engine } from "../../../src/internal/lease/leaseEngine.js"
import { Inbox } from "../../../src/internal/port/inbox.js"
import type { Stores } from "../../../src/internal/port/stores.js"
import * as QuorumStore from "../../../src/internal/quorum/quorumStore.js"
import { Connection } from "../connection.js"
import * as Nemesis from "../nemesis.js"
import type { Process } from "../process.js"
import * as QuorumNemesis from "../quorum/nemesis.js"
import { Node } from "../quorum/node.js"
import { Wire } from "../quorum/wire.js"
import * as JudgedStores from "../stores.js"
import type { Member, World } from "../world.js"
import { key, ttlMax } from "./profile.js"

export interface Topology {
  /** Builds the engine of a process, on the store that `watch` returns. */
  readonly connect: (process: Process, watch: (store: Stores) => Stores) => Effect.Effect<Engine, never, Scope.Scope>
  readonly unleash: (omitted: ReadonlyArray<string>) => void
  readonly heal: () => void
  /** By the fastest clock among the servers in use, which can include an old primary. */
  readonly now: () => number
  /** Whether the primary or a majority has a record of the job. */
  readonly hasRecord: () => boolean
  /** The tick in the primary's record. It is older than the last write if only an old primary has that. */
  readonly storedTick?: () => number | undefined
}

export interface Fleet {
  readonly startSoon: () => void
  readonly kill: (process: Process) => void
  readonly shutDown: (process: Process) => void
}

/** The faults that can undo a write of the record. */
export const lossyFaults = [
  ...["restart without data", "failover", "old primary", "flush", "key evicted"],
  ...["servers restarted empty", "servers flushed"]
]

const commandTimeoutMillis = 1_000
const commandTimeout = Duration.millis(commandTimeoutMillis)

const makeEngine = ({ library, name }: Process, store: Stores) => {
  let tokens = 0
  return library.makeEngine({
    store,
    commandTimeout,
    tokens: { make: () => `${name}.${++tokens}`, isOwn: (token) => token.startsWith(`${name}.`) }
  })
}

export const singleServer = (world: World, fleet: Fleet): Topology => ({
  connect: (process, watch) =>
    Effect.gen(function*() {
      const [redis, pubSub] = [new Connection(world, process, "commands"), new Connection(world, process, "messages")]
      const member: Member = { process, redis, pubSub, commandTimeoutMillis, engine: undefined, flights: undefined }
      world.members.push(member)
      const store = yield* JudgedStores.make(world, process, redis, pubSub, commandTimeoutMillis)
      member.engine = yield* makeEngine(process, watch(store))
      return member.engine
    }),
  unleash: (omitted) =>
    Nemesis.unleash(world, {
      kill: ({ process }) => fleet.kill(process),
      close: ({ process }) => fleet.shutDown(process)
    }, omitted),
  heal: () => Nemesis.heal(world),
  now: () =>
    Math.max(
      world.server.nowMillis(),
      ...world.members.map(({ redis }) => redis.isAstray ? redis.server.nowMillis() : 0)
    ),
  hasRecord: () => world.server.backend.keys().some((name) => name.endsWith(":cron")),
  storedTick: () => world.server.backend.cronTick()
})

export const quorum = (world: World, fleet: Fleet): Topology => {
  const { random } = world
  const skewMillis = random.pick([0, 50, 0.8 * ttlMax])
  const nodes = Array.from(
    { length: random.pick([3, 3, 5]) },
    (_, i) => new Node(world, `S${i + 1}`, random.between(0.995, 1.005), 1e9 + random.between(0, skewMillis), ttlMax)
  )
  const running: Array<QuorumNemesis.Running> = []
  const nemesis = new QuorumNemesis.Nemesis(world, "storm", nodes, running, 3 * ttlMax, fleet.startSoon)
  return {
    connect: (process, watch) =>
      Effect.gen(function*() {
        const wires = nodes.map((node) =>
          new Wire(world, process, node, new Inbox(), new Inbox(), commandTimeoutMillis)
        )
        running.push({ process, wires })
        const store = yield* QuorumStore.make({ members: wires, commandTimeout, whyNotIndependent: () => undefined })
        return yield* makeEngine(process, watch(store))
      }),
    unleash: (omitted) => nemesis.unleash(omitted),
    heal: () => nemesis.heal(),
    now: () => Math.max(...nodes.map((node) => node.now())),
    hasRecord: () => nodes.filter((node) => node.hasCronRecord(key)).length > nodes.length / 2
  }
}
