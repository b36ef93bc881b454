/** A program that builds the public layers on one of the drivers, and keeps calling them. */
import * as TestEdition from "#test-edition"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { Dlock, PubSubLayer } from "../../../src/index.js"
import { Host } from "../host.js"
import type { Driver } from "./drivers.js"
import { drivers } from "./drivers.js"
import type { Server } from "./server.js"
import type { Socket } from "./socket.js"
import { largeLength } from "./socket.js"
import type { World } from "./world.js"
import { commandTimeoutMillis } from "./world.js"

/** The longest time between two calls that need nothing but a connection. */
export const pauseMillisMax = 200

/** A result that names its id. Its characters have several bytes, so a chunk can end inside one. */
const resultOf = (id: string): string => `${id} ${"€".repeat(id.startsWith("large") ? largeLength : 3)}`

export class Process {
  readonly host: Host
  /** All that it has ever opened. */
  readonly sockets: Array<Socket> = []
  /** Where the address leads for this process, if not to the server of the others. */
  detour: Server | undefined
  /** Runs until it is interrupted, and then closes the layers. */
  readonly main: Fiber.Fiber<unknown, unknown>
  private readonly wanted: Array<string> = []
  private calls = 0

  constructor(readonly world: World, readonly name: string, readonly driver: Driver) {
    this.host = new Host(world, name, world.random.between(0.995, 1.005), world.random.between(0, 1e6))
    world.log(name, () => `uses ${driver}, in database ${world.database}`)
    world.count(`processes with ${driver}`)
    // The layer's `ttl` only sets the grace, which would otherwise hide how soon a connection recovers.
    const layer = Dlock.layerOptions({ commandTimeout: commandTimeoutMillis, metadata: name, ttl: 100 }).pipe(
      Layer.provide(PubSubLayer.layer),
      Layer.provide(drivers[driver](this))
    )
    const round = Effect.suspend(() => {
      const calls = Effect.forEach(this.nextCalls(), (call) => Effect.forkScoped(Effect.ignore(call)))
      return Effect.andThen(calls, Effect.sleep(world.random.between(pauseMillisMax / 2, pauseMillisMax)))
    })
    const logged = TestEdition.loggedTo(({ message }) => world.log(name, () => `logs: ${message}`))
    this.main = this.host.run(logged(Effect.provide(Effect.scoped(Effect.forever(round)), layer)))
  }

  /** Makes its next round ask for this shared result. */
  askFor(id: string): void {
    this.wanted.push(id)
  }

  private nextCalls(): ReadonlyArray<Effect.Effect<unknown, unknown, Dlock.Dlock>> {
    const { now, random } = this.world
    return [
      this.lock(`own ${this.name} ${this.calls}`, 0),
      ...random.chance(0.3) ? [this.lock("shared", random.between(0, 300))] : [],
      ...random.chance(0.2) ? [this.fanout(`small ${Math.floor(now / 500)} ${random.index(2)}`)] : [],
      ...this.wanted.splice(0).map((id) => this.fanout(id))
    ]
  }

  private lock(key: string, holdMillis: number) {
    const { judge, now: calledAt } = this.world
    const call = `${this.name}#${++this.calls}`
    return Dlock.withLock(key, { metadata: call, wait: 300, ttl: 4_000 })(({ fencingToken }) =>
      Effect.acquireUseRelease(
        Effect.sync(() => judge.onGrant({ process: this, call, key, fencingToken, calledAt })),
        () => Effect.sleep(holdMillis),
        (onEnd) => Effect.sync(onEnd)
      )
    )
  }

  private fanout(id: string) {
    const job = Effect.delay(Effect.succeed(resultOf(id)), 2 * pauseMillisMax)
    const check = (result: string) => this.world.judge.onResult(this, id, result === resultOf(id))
    return Effect.map(Dlock.fanout(id, job, { keep: "10 seconds", ttl: "10 seconds" }), check)
  }
}
