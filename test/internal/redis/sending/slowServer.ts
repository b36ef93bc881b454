/**
 * The real engines, sender and link, on a model of a server that takes its time. Every key is free there, and
 * ids that begin with "cached" have a result.
 */
import * as TestEdition from "#test-edition"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { EventEmitter } from "node:events"
import { Dlock } from "../../../../src/index.js"
import { Inbox } from "../../../../src/internal/port/inbox.js"
import * as Link from "../../../../src/internal/redis/connection/link.js"
import * as Tags from "../../../../src/internal/redis/connection/tags.js"
import type { Client } from "../../../../src/internal/redis/driver/driver.js"
import { makeUnanswered } from "../../../../src/internal/redis/leases/unanswered.js"
import * as Lua from "../../../../src/internal/redis/lua/generated.js"
import * as RedisStore from "../../../../src/internal/redis/redisStore.js"
import { makeServerClock } from "../../../../src/internal/redis/sending/serverClock.js"
import { makeFork } from "../../../../src/internal/runtime/fibers.js"
import * as Assembly from "../../../../src/internal/service.js"
import type { Timeline } from "../../../simulation/timeline.js"
import { scriptsOf } from "../../../support/scripts.js"

const names = new Map(scriptsOf(Lua).flatMap(({ lua, name, sha }) => [[sha, name], [Tags.wrap(lua), name]]))

const answerOf = (script: string, keysCount: number, key: string | undefined): ReadonlyArray<unknown> => {
  const forEachLock = (answer: ReadonlyArray<unknown>) => [Array.from({ length: keysCount / 2 }, () => answer)]
  const answers: Record<string, ReadonlyArray<unknown>> = {
    acquire: ["Granted", 10_000, [1]],
    refresh: forEachLock(["Held", 10_000, 1]),
    leave: forEachLock(["Holder"]),
    fetchCached: key?.startsWith("cached") ? ["Found", 0, 60_000, "run", "[\"success\",1]"] : ["Gone"],
    join: ["Leads", 10_000, 0, 0],
    finish: ["Accepted"]
  }
  return answers[script] ?? []
}

export class SlowServer extends EventEmitter {
  /** The time that one command takes. */
  costMillis = 0.01
  oneWayMillis = 0.1
  /** Characters in a millisecond. */
  uploadRate = Infinity
  /** How far its clock is ahead. */
  offsetMillis = 1e12
  /** The script and the key of each command, in the order of sending. */
  readonly commands: Array<string> = []
  /** Further delays of the network, in each direction. Nothing overtakes on a connection. */
  jitterMillis: (direction: "up" | "down", at: number) => number = () => 0
  /** When other clients let it run a command that is due at that time. */
  freeAt = (at: number): number => at
  private busyUntil = 0
  private repliesAt = 0

  status = "ready"
  readonly options = { host: "redis.test", port: 6379 }
  readonly stream = { bytesRead: 0 }

  constructor(private readonly timeline: Timeline) {
    super()
    this.setMaxListeners(Infinity)
  }

  pause(millis: number): void {
    this.busyUntil = Math.max(this.busyUntil, this.timeline.now) + millis
  }

  /** The connection closes, and the next attempt fails. */
  goDown(): void {
    this.pause(1e9)
    this.status = "reconnecting"
    for (const event of ["close", "error", "close"]) this.emit(event, new Error("connect ECONNREFUSED"))
  }

  readonly eval = (script: string, keysCount: number, ...args: ReadonlyArray<string>): Promise<unknown> => {
    const name = names.get(script)!
    const key = /{(.*)}/.exec(args[0]!)?.[1]
    this.commands.push(`${name} ${key}`)
    const { oneWayMillis, timeline } = this
    const arrivesAt = timeline.now + oneWayMillis + this.jitterMillis("up", timeline.now)
    const millis = this.costMillis + args.join("").length / this.uploadRate
    const ranAt = this.busyUntil = this.freeAt(Math.max(this.busyUntil, arrivesAt)) + millis
    this.repliesAt = Math.max(this.repliesAt, ranAt + oneWayMillis + this.jitterMillis("down", ranAt))
    const reply = [args.at(-1), [Math.floor(ranAt + this.offsetMillis), ...answerOf(name, keysCount, key)]]
    return new Promise((resolve) => timeline.at(this.repliesAt, () => resolve(reply)))
  }

  readonly evalsha = this.eval
}

export interface Settings {
  /** A fixed limit. */
  readonly unansweredMax?: number | undefined
  readonly timeoutMillis?: number | undefined
  /** Several processes can share one. */
  readonly server?: SlowServer | undefined
}

export const connect = (
  timeline: Timeline,
  { server = new SlowServer(timeline), timeoutMillis = 5_000, unansweredMax }: Settings = {}
) =>
  Effect.gen(function*() {
    const commandTimeout = Duration.millis(timeoutMillis)
    const logs: Array<string> = []
    const fork = yield* TestEdition.loggedTo(({ message }) => void logs.push(String(message)))(makeFork)
    // SAFETY: the link and the store use no other members of these two.
    const link = yield* Link.make({ client: server as unknown as Client, owned: false }, commandTimeout)
    const subscriber = { inbox: new Inbox(), flightInbox: new Inbox(), probe: Effect.void }
    const common = { commandTimeout, fork, subscriber, unansweredMax, prefix: "dlock" } as RedisStore.Common
    const { store } = RedisStore.makeWith(common, {
      ...{ link, epoch: link.epoch, now: () => timeline.now, serverClock: makeServerClock() },
      unanswered: makeUnanswered(link.epoch, () => 0, 0),
      // Such a client gets no batches, which the model cannot read.
      clusterClient: { clientOfServer: () => undefined, hasSlotOf: () => true }
    })
    return { dlock: yield* Assembly.make(store, { commandTimeout }), logs, server }
  })

export const resultOf = <R>(call: Effect.Effect<unknown, unknown, R>) =>
  Effect.match(call, {
    onSuccess: () => "success",
    onFailure: (error) => error instanceof Dlock.BackendError ? `${error.reason} ${error.outcome}` : String(error)
  })

export const lock = (key: string) => resultOf(Dlock.withLock(Effect.void, key))
export const fanout = (id: string) => resultOf(Dlock.fanout(id, Effect.succeed(1)))
export const read = (id: string) => resultOf(Dlock.fanout(`cached ${id}`, Effect.die("A miss"), { keep: 60_000 }))

/** For `freeAt`: another client repeats a slow command. The server serves its other clients in between. */
export const slowCommands = (millis: number, gapMillis: number) => (at: number): number =>
  at + Math.max(0, millis - at % (millis + gapMillis + 10))
