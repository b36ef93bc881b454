/** The workload and invariants for singletons. Some of them reserve their key for a while (`hold`). */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Engine } from "../../src/internal/lease/leaseEngine.js"
import type { LiveLease } from "../../src/internal/lease/leaseScheduler.js"
import type * as Lock from "../../src/Lock.js"
import type { Process } from "./process.js"
import type { Profile } from "./workload.js"
import type { World } from "./world.js"

export const key = "single"
const name = `lock:${key}`

interface Run {
  readonly process: Process
  readonly lease: LiveLease
  readonly token: string
  readonly grantedAt: number
  readonly holdMillis: number
  isOver: boolean
}

/** Allows for clock drift and for rounding to whole milliseconds. */
const drift = (millis: number): number => millis * 0.01 + 3

export class SingletonJudge {
  private readonly runs: Array<Run> = []

  constructor(readonly world: World) {}

  onBegin(process: Process, lease: LiveLease, holdMillis: number): Run {
    const { judge, now } = this.world
    const { token } = lease
    const run = { process, lease, token, grantedAt: judge.grantedAt(name, token) ?? now, holdMillis, isOver: false }
    for (const other of this.runs) {
      if (judge.isEnded(other.token, name) || judge.isTainted(token, name)) continue
      const both = `${token} beside ${other.token}`
      if (other.process.state === "running" && !other.isOver && isInForce(other)) {
        this.world.violate("one run of a singleton at a time", both)
      }
      if (run.grantedAt < other.grantedAt + other.holdMillis - drift(other.holdMillis)) {
        this.world.violate(
          "the key of a singleton is kept for hold",
          `${both}, ${run.grantedAt - other.grantedAt} ms later`
        )
      }
    }
    this.world.count(holdMillis > 0 ? "singletons with hold" : "singletons")
    this.world.log(process.name, () => `runs the singleton ${token}`)
    this.world.ttls.onGiven(process, lease)
    this.runs.push(run)
    return run
  }

  onEnd(run: Run): void {
    run.isOver = true
    this.world.log(run.process.name, () => `ends the singleton ${run.token}`)
  }
}

const isInForce = ({ lease: { state }, process }: Run): boolean =>
  state._tag === "Held" && state.deadline.at > process.now()

/** Competes for the singleton with a timeout. Without one, the candidate would wait until its turn comes. */
export const stand = (world: World, process: Process, engine: Engine, profile: Profile): Effect.Effect<void> => {
  const { random, singletons } = world
  const { decodeOptions, leaseOf, runSingleton } = process.library
  const ttl = random.pick(profile.ttls)
  const hold = random.pick([0, 200, 1_500, 2 * ttl])
  const delayMillis = random.chance(0.2) ? world.duration(20, 1_500) : 0
  const env = {
    engine,
    realm: engine,
    defaults: Result.getOrThrow(decodeOptions(undefined, { ttlMillis: ttl, delayMillis }))
  }
  const work = Effect.suspend(() => Effect.sleep(Duration.millis(world.duration(0, profile.holdMillis))))
  const body = (handle: Lock.Lock) =>
    Effect.suspend(() => {
      const run = singletons.onBegin(process, leaseOf(handle), hold)
      return Effect.ensuring(work, Effect.sync(() => singletons.onEnd(run)))
    })
  const options = {
    ttl,
    hold,
    metadata: `${process.name} call ${world.nextNumber()}`,
    wait: random.chance(0.4) ? 0 : undefined
  }
  return runSingleton(env, key, body, options).pipe(
    Effect.timeoutOption(Duration.millis(world.duration(1, 5_000))),
    Effect.catch(({ _tag, reason }) =>
      Effect.sync(() => {
        world.count(`singletons told ${_tag} ${reason}`)
        if (_tag === "BackendError" && reason !== "Refused" && options.wait === undefined && !engine.closed) {
          world.violate("a singleton stands while the server is away", `${process.name} is told ${reason}`)
        }
      })
    ),
    Effect.asVoid
  )
}
