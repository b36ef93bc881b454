/** The faults of this world. They come one after the other, so that each has a time within which processes recover. */
import type { Process } from "./process.js"
import { pauseMillisMax } from "./process.js"
import { Server } from "./server.js"
import type { Socket } from "./socket.js"
import type { Network, World } from "./world.js"
import { commandTimeoutMillis } from "./world.js"

/**
 * What a fault leaves behind:
 *
 * - `nothing`: it has only delayed things, so every connection must be kept.
 * - `closed`: connections that have closed, or that answer but cannot be used.
 * - `shifted`: connections whose replies are out of step.
 * - `silent`: connections that never answer again.
 * - `replaced`: the same, and the address leads to an unrelated server.
 */
type Damage = "nothing" | "closed" | "shifted" | "silent" | "replaced"

interface Fault {
  readonly damage: Damage
  /** After this time, Redis answers on every new connection. */
  readonly lastsMillis: number
  readonly end?: () => void
}

const socketsOf = ({ processes }: World): ReadonlyArray<Socket> =>
  processes.flatMap(({ sockets }) => sockets.filter(({ state }) => state === "open"))

const silence = (socket: Socket): void => void (socket.isSilent = true)

const reset = (socket: Socket): void => socket.reset()

const atOnce = (damage: Damage, cause: (world: World) => void) => (world: World): Fault => {
  cause(world)
  return { damage, lastsMillis: 0 }
}

const outage = (network: Network, hit: (socket: Socket) => void, damage: Damage) => (world: World): Fault => {
  socketsOf(world).forEach(hit)
  world.network = network
  return { damage, lastsMillis: world.random.between(100, 6_000), end: () => world.network = "works" }
}

const shift = (nextReply: Socket["nextReply"]) => (world: World): Fault => {
  for (const socket of world.judge.inUse.values()) socket.nextReply = nextReply
  return { damage: "shifted", lastsMillis: pauseMillisMax }
}

/** Long enough to look like silence, and short enough that no call times out. */
const slowMillis = ({ random }: World): number => random.between(1_400, 2_400)

export const faults = {
  "resets": atOnce("closed", (world) => socketsOf(world).filter(() => world.random.chance(0.7)).forEach(reset)),
  "silent sockets": atOnce("silent", (world) => socketsOf(world).forEach(silence)),
  "lost replies": shift("isLost"),
  "doubled replies": shift("isDoubled"),
  "partitions": outage("drops", silence, "silent"),
  "proxies that hang": outage("swallows", silence, "silent"),
  "proxies that restart and hang": outage("swallows", reset, "silent"),
  "restarts": (world) => {
    world.server = new Server(world)
    return outage("refuses", reset, "closed")(world)
  },
  "servers replaced behind their address": atOnce("replaced", (world) => {
    socketsOf(world).forEach(silence)
    world.server = new Server(world)
  }),
  "failovers to a replica": atOnce("closed", (world) => {
    world.server.isReplica = true
    world.server = new Server(world, world.server)
  }),
  "failovers from a dead primary": atOnce("silent", (world) => {
    socketsOf(world).forEach(silence)
    world.server = new Server(world, world.server)
  }),
  /** As by `BLPOP` of the program. Meanwhile a name resolves to another server, whose connections close afterwards. */
  "blocked clients with a wrong address": (world) => {
    const [lastsMillis, unrelated] = [slowMillis(world), new Server(world)]
    for (const [process, socket] of world.judge.inUse) {
      socket.toServer.heldUntil = world.now + lastsMillis
      process.detour = unrelated
    }
    const end = () => {
      for (const process of world.processes) process.detour = undefined
      socketsOf(world).filter(({ server }) => server === unrelated).forEach(reset)
    }
    return { damage: "closed", lastsMillis, end }
  },
  "frozen servers": (world) => {
    const lastsMillis = slowMillis(world)
    world.server.frozenUntil = world.now + lastsMillis
    return { damage: "nothing", lastsMillis }
  },
  /** One process uploads a result, and then the others download it. */
  "slow transfers": (world) => {
    world.transferMillis = slowMillis(world)
    for (const process of world.processes) process.askFor(`large ${world.now}`)
    return { damage: "nothing", lastsMillis: 2 * world.transferMillis + 1_500, end: () => world.transferMillis = 0 }
  }
} satisfies Record<string, (world: World) => Fault>

/** The documents say "about a second". That is a second, the pause before the next call, and one more attempt. */
const aboutASecond = 1_900

/** The times of docs/guarantees.md, of "Connections" in docs/clients.md, and of R53. */
const recoveryMillis = (process: Process, damage: Damage): number => {
  const { driver, world: { judge } } = process
  if (damage === "shifted" && judge.hasMissedReconnect(process)) return commandTimeoutMillis + 2 * aboutASecond
  const checksSilence = driver !== "Effect's service without its client" && !judge.isTransferring(process)
  const waitsForTimeout = damage === "silent" && !checksSilence || damage === "replaced" && driver !== "own ioredis"
  return waitsForTimeout ? commandTimeoutMillis + aboutASecond : aboutASecond
}

/** Returns the time after which the process is judged. */
const expectRecovery = (world: World, process: Process, damage: Damage): number => {
  const millis = recoveryMillis(process, damage)
  world.judge.expectRecovery(process, millis)
  return millis
}

/** Starts a fault, and calls `onEnd` when it has ended. */
export const strike = (world: World, onEnd: (damage: Damage) => void): void => {
  const [name, start] = world.random.pick(Object.entries(faults))
  world.log("", () => name)
  world.count(name)
  const { damage, end, lastsMillis }: Fault = start(world)
  world.after(lastsMillis, () => {
    end?.()
    world.log("", () => "Redis answers on new connections")
    onEnd(damage)
  })
}

/** Plays this many faults, and calls `onEnd` when all processes have had the time to recover from the last one. */
export const play = (world: World, count: number, onEnd: () => void): void => {
  if (count === 0) return onEnd()
  const before = new Map(world.judge.inUse)
  strike(world, (damage) => {
    const millis = Math.max(...world.processes.map((process) => expectRecovery(world, process, damage)))
    world.after(millis + world.random.between(100, 500), () => {
      if (damage === "nothing") world.judge.checkKept(before)
      play(world, count - 1, onEnd)
    })
  })
}
