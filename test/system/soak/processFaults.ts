/** Faults of one process, or of the network between it and Redis. A fault ends when its effect completes. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Faults } from "../../support/proxy.js"
import { monotonicMicros } from "../../support/workers.js"
import type { Process, World } from "./deployment.js"
import { aWhile, hasHadGrant, start, ttl } from "./deployment.js"

export type ProcessFault = (world: World, process: Process) => Effect.Effect<unknown, never, Scope.Scope>

export const killed: ProcessFault = (world, process) =>
  Effect.gen(function*() {
    const at = monotonicMicros()
    const { signal } = yield* Effect.promise(() => process.worker.kill())
    // A process that has just ended by itself is left to the judge.
    if (signal !== "SIGKILL") return
    process.diedAt = at
    yield* start(world, `${process.name}'`, process.program)
  })

const stopped: ProcessFault = (world, process) =>
  Effect.gen(function*() {
    process.worker.freeze()
    const from = monotonicMicros()
    yield* Effect.sleep(ttl * world.random.between(0.3, 2))
    process.stops.push({ from, to: monotonicMicros() })
    process.worker.thaw()
  })

/** A fault of the connections through one proxy. */
type NetworkFault = (world: World, faults: Faults, process: Process) => Effect.Effect<unknown>

/** R53: for a client other than ioredis, the library replaces a connection only after it has learned the database. */
const survivesDeadConnection = (process: Process): boolean => process.program.isIoredis || hasHadGrant(process)

const stalled = (how: "stall" | "stallUp" | "stallDown", duration = aWhile): NetworkFault => (world, faults, process) =>
  Effect.gen(function*() {
    faults[how]()
    yield* duration(world)
    faults.heal(world.random.pick([{ deliver: true }, { leaveDead: survivesDeadConnection(process) }, {}]))
  })

const delayed = (most: number): NetworkFault => (world, faults) =>
  Effect.gen(function*() {
    faults.delay(world.random.between(40, most))
    yield* Effect.sleep(2 * ttl)
    faults.delay(0)
  })

const cut = (when: "request-forwarded" | "mid-reply"): NetworkFault => (_, faults) =>
  Effect.promise(async () => {
    // A cut that matched no request in time must not fire later.
    let isOn = true
    const done = faults.cutAfter((chunk) => isOn && chunk.includes("eval"), when).catch(() => {})
    await Promise.race([done, new Promise((resolve) => setTimeout(resolve, ttl))])
    isOn = false
  }).pipe(Effect.andThen(Effect.sleep(100)), Effect.repeat({ times: 3 }))

const reset: NetworkFault = (_, faults) => Effect.sync(() => faults.killAll())

const refused: NetworkFault = (world, faults) =>
  Effect.gen(function*() {
    faults.refuse()
    faults.killAll({ fin: true })
    yield* aWhile(world)
    faults.accept()
  })

/** Outlasts a handshake and the next command, for each of which a client gives a sentinel three seconds. */
const twoTimeouts = ({ random }: World) => Effect.sleep(random.between(7_500, 8_500))

const resetAndSilent: NetworkFault = (...args) => Effect.andThen(reset(...args), stalled("stall", twoTimeouts)(...args))

/** Injects a fault into all of these proxies, or into one that is in use. */
const on =
  (of: (process: Process) => ReadonlyArray<Faults>) => (inject: NetworkFault): ProcessFault => (world, process) =>
    Effect.suspend(() => {
      const all = of(process)
      const used = all.filter((faults) => faults.connections() > 0)
      const chosen = world.random.chance(0.5) || used.length === 0 ? all : [world.random.pick(used)]
      return Effect.forEach(chosen, (faults) => inject(world, faults, process), { concurrency: "unbounded" })
    })

const onNetwork = on(({ network }) => network.toRedis)
const onMessages = on(({ network }) => network.toRedis.map((proxy) => proxy.onlySubscribers()))
const onSentinels = on(({ network }) => network.toSentinels)

export const processFaults: { readonly [kind: string]: ProcessFault } = {
  "process: killed (SIGKILL)": killed,
  "process: stopped (SIGSTOP)": stopped,
  "network: silent both ways": onNetwork(stalled("stall")),
  "network: silent to Redis": onNetwork(stalled("stallUp")),
  "network: silent from Redis": onNetwork(stalled("stallDown")),
  "network: 40 to 120 ms each way": onNetwork(delayed(120)),
  "network: cut after a request": onNetwork(cut("request-forwarded")),
  "network: cut inside a reply": onNetwork(cut("mid-reply")),
  "network: reset": onNetwork(reset),
  "network: ended (FIN) and refused": onNetwork(refused),
  "messages: reset": onMessages(reset),
  "messages: silent": onMessages(stalled("stallDown")),
  "messages: late": onMessages(delayed(500))
}

export const sentinelFaults: { readonly [kind: string]: ProcessFault } = {
  "sentinels: silent": onSentinels(stalled("stall")),
  "sentinels: late": onSentinels(delayed(500)),
  "sentinels: ended (FIN) and refused": onSentinels(refused),
  "sentinels: reset, then silent": onSentinels(resetAndSilent)
}
