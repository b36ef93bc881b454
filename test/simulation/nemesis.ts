/**
 * Injects faults. Each seed uses only a few kinds, because some bugs appear only when other faults are absent.
 */
import { parseKey } from "./asked.js"
import type { Host } from "./host.js"
import * as Refusals from "./refusals.js"
import type { Server } from "./server.js"
import type { Member, World } from "./world.js"

export interface Hands {
  /** Kills the process and starts a new one. */
  readonly kill: (member: Member) => void
  /** Closes the service in the process and starts a new one. */
  readonly close: (member: Member) => void
}

type Fault = (world: World, hands: Hands) => void

export const kill = (world: World, host: Host): void => {
  world.log(host.name, () => "is killed")
  host.kill()
  // Either the kernel closes the sockets, or the server does not notice for a while.
  const { random } = world
  for (const { process, pubSub, redis } of world.members) {
    if (process.host !== host) continue
    pubSub.cut(world.duration(0, random.pick([1, 2_000])))
    if (random.chance(0.5)) redis.cut()
  }
}

const someone = (world: World): Member | undefined => {
  const running = world.members.filter(({ process }) => process.state === "running")
  return running.length === 0 ? undefined : world.random.pick(running)
}

const toSomeone = (act: (member: Member, world: World, hands: Hands) => void): Fault => (world, hands) => {
  const member = someone(world)
  if (member) act(member, world, hands)
}

const pause = (millisMax: number, frozen: boolean): Fault =>
  toSomeone((member, world) => {
    const { process } = member
    process.host.pause()
    world.log(process.name, () => frozen ? "is suspended" : "is paused")
    if (frozen) world.judge.taint(process)
    world.after(world.duration(10, millisMax), () => {
      if (process.state !== "paused") return
      world.log(process.name, () => "goes on")
      process.host.resume(frozen)
    })
  })

/** Stops the server for a while. Before it restarts, `change` can alter its data or replace it. */
const outage = (change: (world: World) => void): Fault => (world) => {
  const { server } = world
  if (!server.isUp) return
  server.stop()
  world.log("server", () => "is down")
  for (const { pubSub, redis } of world.members) {
    redis.cut()
    pubSub.cut()
  }
  world.after(world.duration(10, 1_500), () => {
    change(world)
    world.server.start()
    world.log("server", () => "is up")
  })
}

const loseData = (world: World, isRestart = true): void => {
  world.server.backend.clear()
  world.server.grace.onFlush()
  world.judge.onDataLost(isRestart)
  world.log("server", () => "has lost its data")
}

/** Steps the server's clock forward, so existing leases expire early. */
const stepForward = (world: World, millis: number): void => {
  world.server.offsetMillis += millis
  world.server.grace.onStepForward()
  world.judge.taint()
  world.log("server", () => `sees its clock step by ${millis} ms`)
}

/** A random offset between the clocks of two servers. */
const aheadMillis = ({ random }: World): number => random.chance(0.5) ? 0 : Math.round(random.between(-2_000, 2_000))

/** How long an old primary keeps serving. Short enough that its grants expire within a grace period. */
const oldPrimaryMillis = 2_000

export const faults: Readonly<Record<string, Fault>> = {
  "requests stall": toSomeone(({ process, redis }, world) => {
    world.log(process.name, () => "is not heard")
    redis.toServer.heldUntil = world.now + world.duration(50, 3_000)
  }),
  "replies stall": toSomeone(({ process, redis }, world) => {
    world.log(process.name, () => "hears no replies")
    redis.toClient.heldUntil = world.now + world.duration(50, 3_000)
  }),
  "messages stall": toSomeone(({ process, pubSub }, world) => {
    world.log(process.name, () => "hears no messages")
    pubSub.toClient.heldUntil = world.now + world.duration(50, 3_000)
  }),
  "connection cut": toSomeone(({ redis }) => redis.cut()),
  "subscriber lost": toSomeone(({ pubSub }) => pubSub.cut()),
  "subscriber half-open": toSomeone(({ process, pubSub }, world) => {
    world.log(process.name, () => "loses its subscription, and the server does not know")
    pubSub.cut(world.duration(50, 2_000))
  }),
  "subscriber silent": toSomeone(({ process, pubSub }, world) => {
    world.log(process.name, () => "has a silent subscription")
    pubSub.isSilent = true
  }),
  "crash": toSomeone((member, _world, hands) => hands.kill(member)),
  "close": toSomeone((member, _world, hands) => hands.close(member)),
  "pause": pause(4_000, false),
  "hiccup": pause(150, false),
  "suspend": pause(4_000, true),
  "server stall": (world) => {
    world.server.stall(world.duration(50, 3_000))
    world.log("server", () => "is paused")
  },
  "restart": outage(() => {}),
  "restart without data": outage((world) => loseData(world)),
  "failover": (world, hands) => {
    const { random, server } = world
    const follow = (replica: Server) => outage(() => replica.takeOver(server, aheadMillis(world)))(world, hands)
    server.fallBehind(world.duration(1, random.pick([50, 1_000])), follow)
  },
  "old primary": (world) => {
    // The old primary keeps renewing, granting and notifying until each command connection moves. Subscriber
    // connections are not cut here: a process must move its own when it learns of the new primary (R41).
    const { members, random, server } = world
    server.fallBehind(world.duration(1, random.pick([50, 1_000])), (replica) => {
      replica.takeOver(server, aheadMillis(world))
      for (const { redis } of members) {
        world.after(world.duration(0, oldPrimaryMillis), () => redis.server === server && redis.cut())
      }
    })
  },
  "slot moved": (world) => {
    // To a store, a slot move looks like a new server with the same data and a different clock.
    const { members, server } = world
    server.fallBehind(0, (next) => {
      next.takeOver(server, aheadMillis(world))
      for (const { redis } of members) redis.cut()
    })
  },
  "flush": (world) => {
    loseData(world, false)
    // The next grant must not fall in the same microsecond as the last one.
    world.server.stall(1)
  },
  "server clock step": (world) => {
    const millis = world.duration(100, 3_000)
    stepForward(world, millis)
  },
  "server clock back": (world) => {
    const { random, server } = world
    const millis = random.between(1, random.pick([20, 3_000, 30_000]))
    server.stepBack(millis)
    // Half of the time, the clock is corrected later.
    if (random.chance(0.5)) world.after(world.duration(50, 6_000), () => stepForward(world, millis))
  },
  "refusals": (world) => {
    const { server } = world
    server.refusesUntil = world.now + world.duration(50, 2_000)
    server.refusesWith = Refusals.anyWords(world.random)
    world.log("server", () => `refuses everything: ${server.refusesWith}`)
  },
  "calls refused": ({ random, server }) => {
    const refusal = Refusals.anyCallRefusal(random)
    server.callRefusal = refusal
    server.world.log("server", () => `refuses calls of scripts: ${refusal.words}`)
    server.world.after(server.world.duration(50, 2_000), () => {
      if (server.callRefusal === refusal) server.callRefusal = undefined
    })
  },
  "memory full": (world) => {
    world.server.fullUntil = world.now + world.duration(50, 2_000)
    world.log("server", () => "has no memory left")
  },
  "key evicted": (world) => {
    const { backend } = world.server
    const keys = backend.keys().filter((key) => !world.isVolatile || backend.hasExpiry(key))
    if (keys.length === 0) return
    const key = world.random.pick(keys)
    const { kind, part } = parseKey(key)
    world.log("server", () => `evicts ${key}`)
    world.count(`evicted ${part} of ${kind === "flight" ? "a flight" : "a lock"}`)
    world.judge.onEvicted(parseKey(key))
    backend.evict(key)
  },
  "scripts forgotten": ({ random, server }) => {
    // Forgets all scripts, or only one, as if other clients had reloaded the rest.
    const shas = [...server.scripts]
    if (random.chance(0.5) || shas.length === 0) server.scripts.clear()
    else server.scripts.delete(random.pick(shas))
    server.world.log("server", () => `has forgotten ${shas.length - server.scripts.size} scripts`)
  },
  "outcomes refused": (world) => {
    world.server.refusesOutcomesUntil = world.now + world.duration(50, 2_000)
    world.log("server", () => "has no memory for outcomes")
  },
  "foreign key": (world) => {
    const [kind, key] = world.random.pick([["lock", "k0"], ["lock", "k1"], ["flight", "f0"]] as const)
    const { backend } = world.server
    backend.unspoil()
    backend.spoil({ kind, key })
    world.log("server", () => `has a foreign key at ${kind}:${key}`)
    world.after(world.duration(50, 2_000), () => backend.unspoil())
  }
}

/** Faults inside scripts. Half of the worlds omit them, so that they do not mask other bugs. */
const ofScripts = new Set(["calls refused", "memory full", "key evicted"])

/** Injects faults until the world closes. */
export const unleash = (world: World, hands: Hands, omitted: ReadonlyArray<string> = []): void => {
  const { random } = world
  const all = Object.keys(faults).filter((kind) =>
    !omitted.includes(kind) && (world.seed % 2 === 0 || !ofScripts.has(kind))
  )
  const kinds = all.filter(() => random.chance(0.25))
  if (kinds.length === 0) kinds.push(random.pick(all))
  if (random.chance(0.4)) world.rates.messageLost = random.pick([0.02, 0.2, 1])
  if (random.chance(0.4)) world.rates.messageDoubled = 0.2
  if (random.chance(0.4)) world.rates.messageLate = random.pick([0.1, 0.5])
  if (world.seed % 5 === 0) world.rates.replyStray = 0.03
  if (random.chance(0.3)) world.lateTimers = 0.05
  world.hadLateTimers = world.lateTimers > 0
  world.log("", () => `faults: ${kinds.join(", ")}; ${JSON.stringify(world.rates)}`)
  const everyMillis = random.pick([300, 1_000, 2_500])
  const next = (): void => {
    world.after(world.duration(0, 2 * everyMillis), () => {
      if (world.isClosing) return
      const kind = random.pick(kinds)
      world.count(kind)
      faults[kind]!(world, hands)
      next()
    })
  }
  next()
}

/** Ends all faults that do not end by themselves. */
export const heal = (world: World): void => {
  const { server } = world
  world.rates = { messageLost: 0, messageDoubled: 0, messageLate: 0, replyStray: 0 }
  world.lateTimers = 0
  server.refusesUntil = 0
  server.refusesOutcomesUntil = 0
  server.callRefusal = undefined
  server.fullUntil = 0
  server.backend.unspoil()
  for (const { pubSub, redis } of world.members) {
    for (const stream of [redis.toServer, redis.toClient, pubSub.toClient]) stream.heldUntil = 0
    if (pubSub.isSilent) pubSub.cut()
    if (redis.isAstray) redis.cut()
  }
}
