/** The link on a client that does only what the test says, so that every state of a connection can be played. */
import * as TestEdition from "#test-edition"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Redis } from "ioredis"
import { EventEmitter } from "node:events"
import type { BackendError } from "../../../../src/DlockError.js"
import { Dlock, PubSubLayer, RedisLayer } from "../../../../src/index.js"
import { messageOf } from "../../../../src/internal/diagnostics/foreignErrors.js"
import { givenUp } from "../../../../src/internal/port/errors.js"
import type { CallOptions } from "../../../../src/internal/redis/connection/call.js"
import { sendPlain } from "../../../../src/internal/redis/connection/call.js"
import * as Link from "../../../../src/internal/redis/connection/link.js"
import type { Client } from "../../../../src/internal/redis/driver/clients.js"
import { abandoned } from "../../../../src/internal/redis/driver/driver.js"
import * as Lua from "../../../../src/internal/redis/lua/generated.js"
import { mayBePaced } from "../../../../src/internal/redis/sending/scriptServer.js"
import { socketReadMillis } from "../../../../src/internal/timing/limits.js"
import { redisUrl } from "../../../support/needs.js"
import { test } from "../../../support/virtualProcesses.js"

const commandTimeout = Duration.seconds(5)

const later = () => {
  let resolve: (value: unknown) => void = () => {}
  let reject: (error: Error) => void = () => {}
  const promise = new Promise<any>((yes, no) => {
    resolve = yes
    reject = no
  })
  return { promise, resolve, reject }
}

/** Lets all promise callbacks run. On Effect 3, `yieldNow` lets only the first one run. */
const nextTurn = Effect.promise(() => new Promise(setImmediate))

/** A client in that state. The test answers its commands. */
const play = (status: string, { db = 0, owned = true } = {}) => {
  let destroyed = 0
  const sent: Array<{ readonly command: string } & ReturnType<typeof later>> = []
  const send = (command: string): Promise<any> => {
    const answer = later()
    sent.push({ command, ...answer })
    return answer.promise
  }
  const client = Object.assign(new EventEmitter(), {
    status,
    stream: { bytesRead: 0, destroy: () => void destroyed++, cork: () => {}, uncork: () => {} },
    options: { host: "redis.test", port: 6379, db },
    condition: { select: db },
    select: (db: number) => send(`select ${db}`),
    info: () => send("info"),
    connect: () => {
      client.status = "connecting"
      return Promise.resolve()
    }
  })
  const become = (status: string, ...args: ReadonlyArray<unknown>) =>
    Effect.sync(() => {
      client.status = status === "close" ? "reconnecting" : status
      client.emit(status, ...args)
    })
  /** Answers the last command that was sent. */
  const answer = (reply: unknown) => Effect.sync(() => sent.at(-1)?.resolve(reply))
  let detours = 0
  const opener = { onOpen: () => {}, onDetour: () => void detours++, onAnswer: () => {} }
  return {
    // SAFETY: all that the link uses of a client.
    connection: { client: client as unknown as Client, owned, opener },
    detours: () => detours,
    destroyed: () => destroyed,
    commands: () => sent.map(({ command }) => command),
    answer,
    /** Answers, and lets the link read that. */
    reply: (reply: unknown) => Effect.andThen(answer(reply), nextTurn),
    refuse: (words: string) =>
      Effect.andThen(
        Effect.sync(() => sent.at(-1)?.reject(Object.assign(new Error(words), { name: "ReplyError" }))),
        nextTurn
      ),
    become,
    /** The driver continues on another connection, and emits no event. */
    handOff: Effect.sync(() => {
      client.stream = { ...client.stream }
    }),
    /** A part of a reply arrives. */
    trickle: Effect.sync(() => void client.stream.bytesRead++),
    /** An attempt to connect fails. */
    fail: Effect.andThen(
      Effect.sync(() => client.emit("error", new Error("connect ECONNREFUSED"))),
      become("close")
    ),
    /** Other code that shares the client selects a database. */
    selectElsewhere: (db: number) =>
      Effect.sync(() => {
        client.condition.select = db
        client.emit("select", db)
      }),
    /** Sends a command, and returns its result. */
    ask: (link: Link.Link, command: string, options?: CallOptions) =>
      Effect.forkChild(Effect.result(
        sendPlain(link, command, {
          ...options,
          send: () => send(command),
          recoversFrom: (error) => {
            if (messageOf(error) !== "NOSCRIPT") return false
            command = "eval"
            return true
          },
          read: Effect.succeed
        })
      )).pipe(Effect.tap(Effect.yieldNow))
  }
}

const isOver = (fiber: Fiber.Fiber<unknown, unknown>) =>
  Effect.map(TestEdition.poll(fiber), (exit) => exit._tag === "Some")

const failureOf = (fiber: Fiber.Fiber<Result.Result<unknown, BackendError>>) =>
  Effect.flatMap(Fiber.join(fiber), (result) => Effect.flip(Effect.fromResult(result)))

describe("a connection that dies", () => {
  it.effect("A connection that times out is destroyed, whatever its state is", () =>
    Effect.gen(function*() {
      for (const status of ["ready", "connect"]) {
        const { ask, connection, destroyed } = play(status)
        const link = yield* Link.make(connection, commandTimeout)
        const call = yield* ask(link, "test")
        yield* TestClock.adjust(commandTimeout)
        assert.strictEqual((yield* failureOf(call)).operation, "test")
        assert.strictEqual(destroyed(), 1, status)
      }
    }))

  it.effect("A dying connection gets no more commands, even before the driver knows", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, destroyed } = play("ready")
      const link = yield* Link.make(connection, commandTimeout)
      yield* ask(link, "1")
      yield* TestClock.adjust(commandTimeout)
      assert.strictEqual(destroyed(), 1)
      yield* ask(link, "2")
      // Its handshake may have ended in that very moment.
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["1"])
      yield* become("close")
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["1", "2"])
      assert.strictEqual(link.epoch(), 1)
    }))

  it.effect("A connection that is silent in its handshake is destroyed, though no call waits", () =>
    Effect.gen(function*() {
      const { become, connection, destroyed } = play("connecting")
      yield* Link.make(connection, commandTimeout)
      yield* TestClock.adjust(commandTimeout)
      yield* become("connect")
      yield* TestClock.adjust(Duration.subtract(commandTimeout, Duration.millis(1)))
      assert.strictEqual(destroyed(), 0)
      yield* TestClock.adjust("1 millis")
      assert.strictEqual(destroyed(), 1)
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(destroyed(), 1)
    }))

  it.effect("A dying connection of the caller's own client is left alone", () =>
    Effect.gen(function*() {
      for (const status of ["ready", "connect", "connecting"]) {
        const { ask, connection, destroyed } = play(status, { owned: false })
        const link = yield* Link.make(connection, commandTimeout)
        const call = yield* ask(link, "test")
        yield* TestClock.adjust("1 minute")
        yield* failureOf(call)
        assert.strictEqual(destroyed(), 0)
      }
    }))

  it.effect("A connection that is still opening is not destroyed, because no command has waited for it", () =>
    Effect.gen(function*() {
      const { ask, connection, destroyed } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      const call = yield* ask(link, "test")
      yield* TestClock.adjust(commandTimeout)
      yield* failureOf(call)
      assert.strictEqual(destroyed(), 0)
    }))
})

describe("a connection that is silent for a second", () => {
  const silentFor = Duration.millis(1_000 + socketReadMillis)

  /** `reach` succeeds as soon as the test says that the server answers on a second connection. */
  const setup = Effect.gen(function*() {
    const client = play("ready")
    const answers = yield* Latch.make()
    let attempts = 0
    const reach = Effect.suspend(() => {
      attempts++
      return Effect.asVoid(answers.await)
    })
    const link = yield* Link.make({ ...client.connection, reach }, commandTimeout)
    return { ...client, answers, attempts: () => attempts, link }
  })

  it.effect("A silent connection is replaced when the server answers on a second one, and the driver repeats the command", () =>
    Effect.gen(function*() {
      const { answers, ask, become, destroyed, link, reply } = yield* setup
      const call = yield* ask(link, "test")
      yield* answers.open
      yield* TestClock.adjust(Duration.subtract(silentFor, Duration.millis(1)))
      assert.strictEqual(destroyed(), 0)
      yield* TestClock.adjust("1 millis")
      assert.strictEqual(destroyed(), 1)
      assert.strictEqual(link.epoch(), 1)
      yield* become("close")
      yield* become("ready")
      assert.isFalse(yield* isOver(call))
      yield* reply("ok")
      assert.strictEqual((yield* Fiber.join(call))._tag, "Success")
    }))

  it.effect("A silent connection is kept when the server answers on neither or both", () =>
    Effect.gen(function*() {
      const { answers, ask, attempts, destroyed, link, reply } = yield* setup
      yield* ask(link, "test")
      yield* TestClock.adjust(Duration.subtract(commandTimeout, Duration.millis(1)))
      yield* reply("ok")
      yield* answers.open
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual([attempts(), destroyed()], [4, 0])
    }))

  it.effect("Checks that get no answer are ended, and do not delay the next one", () =>
    Effect.gen(function*() {
      const { ask, connection, destroyed } = play("ready")
      let open = 0
      let reach: Effect.Effect<void> = Effect.acquireUseRelease(
        Effect.sync(() => open++),
        () => Effect.never,
        () => Effect.sync(() => open--)
      )
      const link = yield* Link.make({ ...connection, reach: Effect.suspend(() => reach) }, Duration.minutes(1))
      yield* ask(link, "test")
      yield* TestClock.adjust("10500 millis")
      assert.deepStrictEqual([open, destroyed()], [3, 0])
      reach = Effect.void
      yield* TestClock.adjust("1 second")
      assert.strictEqual(destroyed(), 1)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(open, 0)
    }))

  it.effect("A connection that is silent in its handshake is replaced when the server answers on a second one", () =>
    Effect.gen(function*() {
      const { answers, become, destroyed } = yield* setup
      yield* answers.open
      for (const replaced of [1, 2]) {
        for (const event of ["close", "connect"]) yield* become(event)
        yield* TestClock.adjust(silentFor)
        assert.strictEqual(destroyed(), replaced)
      }
    }))

  it.effect("A connection is kept while bytes arrive, even if a call times out, and is replaced when they stop", () =>
    Effect.gen(function*() {
      const { answers, ask, attempts, destroyed, link, trickle } = yield* setup
      yield* answers.open
      const call = yield* ask(link, "long reply")
      for (let step = 0; step < 8; step++) yield* Effect.andThen(TestClock.adjust("600 millis"), trickle)
      yield* ask(link, "next")
      yield* TestClock.adjust("600 millis")
      assert.strictEqual((yield* failureOf(call)).reason, "Timeout")
      assert.deepStrictEqual([attempts(), destroyed()], [0, 0])
      yield* TestClock.adjust("700 millis")
      assert.strictEqual(destroyed(), 1)
    }))

  it.effect("R54: A timeout spares a connection whose replies come seconds apart, until a call gets none at all", () =>
    Effect.gen(function*() {
      const { ask, destroyed, link, trickle } = yield* setup
      const call = yield* ask(link, "behind many others")
      yield* Effect.andThen(TestClock.adjust("2 seconds"), trickle)
      yield* TestClock.adjust("1 second")
      yield* ask(link, "next")
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual([(yield* failureOf(call)).reason, destroyed()], ["Timeout", 0])
      yield* TestClock.adjust("3 seconds")
      assert.strictEqual(destroyed(), 1)
    }))

  it.effect("R54: A server that is slow again and again is checked twice, and then only after a quiet time", () =>
    Effect.gen(function*() {
      const { ask, attempts, link, reply, trickle } = yield* setup
      const slowCall = Effect.all([ask(link, "test"), TestClock.adjust("1500 millis"), trickle, reply("ok")])
      for (let i = 0; i < 10; i++) yield* slowCall
      assert.strictEqual(attempts(), 2)
      yield* Effect.andThen(TestClock.adjust(commandTimeout), slowCall)
      assert.strictEqual(attempts(), 3)
    }))

  /**
   * A link whose server answers on neither connection during a stall, and on both afterwards. Its tests use the clock of
   * `limits`, because `TestClock` is too slow for so many timers on Effect 3.
   */
  const stalling = (timeoutMillis: number) =>
    Effect.gen(function*() {
      const { answer, ask, connection, destroyed, trickle } = play("ready")
      const answers = yield* Latch.make(true)
      let checks = 0
      const reach = Effect.andThen(Effect.sync(() => checks++), answers.await)
      const link = yield* Link.make({ ...connection, reach }, Duration.millis(timeoutMillis))
      const call = ask(link, "test")
      const stall = (millis: number) =>
        Effect.gen(function*() {
          const fiber = yield* Effect.andThen(answers.close, call)
          yield* Effect.all([Effect.sleep(millis), trickle, answer("ok"), Fiber.join(fiber), answers.open])
        })
      return { call, checks: () => checks, destroyed, stall }
    })

  for (const timeoutMillis of [5_000, 15_000, 120_000]) {
    test(`R54: A dead connection is replaced within three seconds after any stalls, with a timeout of ${timeoutMillis} ms`, () =>
      Effect.gen(function*() {
        for (const stalls of [0, 1, 2, 3, 4, 9]) {
          for (const stallMillis of [1_100, 2_600, 4_900]) {
            for (const apartMillis of [0, 1_100, timeoutMillis - 2_000, timeoutMillis]) {
              yield* Effect.scoped(Effect.gen(function*() {
                const { call, destroyed, stall } = yield* stalling(timeoutMillis)
                const what = `${stalls} stalls of ${stallMillis} ms, ${apartMillis} ms apart`
                for (let i = 0; i < stalls; i++) {
                  yield* Effect.andThen(stall(stallMillis), Effect.sleep(apartMillis))
                }
                assert.strictEqual(destroyed(), 0, what)
                yield* Effect.andThen(call, Effect.sleep(3_001 + socketReadMillis))
                assert.strictEqual(destroyed(), 1, what)
              }))
            }
          }
        }
      }))
  }

  test("R54: A server that stalls again and again gets one check for every three seconds of a stall", () =>
    Effect.gen(function*() {
      for (const stallMillis of [1_500, 2_900, 4_900, 9_500]) {
        const { checks, stall } = yield* stalling(15_000)
        for (let i = 0; i < 3; i++) yield* stall(stallMillis)
        const before = checks()
        for (let i = 0; i < 10; i++) yield* stall(stallMillis)
        assert.strictEqual(checks() - before, 10 * Math.floor(stallMillis / 3_000), `stalls of ${stallMillis} ms`)
      }
    }))

  it.effect("A connection that replaced a silent one and was never used is replaced when a new call gets no answer", () =>
    Effect.gen(function*() {
      const { answers, ask, become, destroyed, link } = yield* setup
      yield* answers.open
      yield* ask(link, "times out while the driver connects")
      yield* TestClock.adjust(silentFor)
      yield* become("close")
      yield* TestClock.adjust("1 minute")
      for (const event of ["connect", "ready"]) yield* become(event)
      yield* ask(link, "next")
      yield* TestClock.adjust(silentFor)
      assert.strictEqual(destroyed(), 2)
    }))

  it.effect("A silent connection is kept if its answer is read just after that of the second connection", () =>
    Effect.gen(function*() {
      const { answers, ask, destroyed, link, reply } = yield* setup
      yield* ask(link, "test")
      yield* TestClock.adjust(silentFor)
      yield* answers.open
      yield* TestClock.adjust("1 millis")
      yield* reply("ok")
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(destroyed(), 0)
    }))

  it.effect("A connection that replaced a silent one is kept until it has answered once", () =>
    Effect.gen(function*() {
      const { answers, ask, become, destroyed, link, reply } = yield* setup
      yield* answers.open
      yield* ask(link, "takes long")
      yield* TestClock.adjust(silentFor)
      for (const event of ["close", "connect", "ready"]) yield* become(event)
      yield* ask(link, "next")
      yield* TestClock.adjust(Duration.seconds(2))
      assert.strictEqual(destroyed(), 1)
      yield* reply("ok")
      yield* ask(link, "last")
      yield* TestClock.adjust("1100 millis")
      assert.strictEqual(destroyed(), 2)
    }))
})

describe("a command without a connection", () => {
  it.effect("Commands without a connection are sent in order when there is one", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, reply } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      yield* ask(link, "1")
      const second = yield* ask(link, "2")
      yield* become("connect")
      assert.deepStrictEqual(commands(), [])
      yield* become("ready")
      yield* ask(link, "3")
      assert.deepStrictEqual(commands(), ["1", "2", "3"])
      yield* reply("ok")
      assert.isFalse(yield* isOver(second))
    }))

  it.effect("G55: A command that gets no connection in time was not applied, and is never sent", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      const call = yield* ask(link, "late")
      yield* TestClock.adjust(commandTimeout)
      const error = yield* failureOf(call)
      assert.deepInclude({ ...error }, { reason: "Unreachable", outcome: "NotApplied" })
      assert.include(error.message, "redis.test:6379")
      yield* become("ready")
      assert.deepStrictEqual(commands(), [])
    }))

  it.effect("R47: A command that was given up meanwhile is not sent when there is a connection", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      let isWanted = true
      const call = yield* ask(link, "acquire", { isWanted: () => isWanted })
      yield* ask(link, "leave")
      isWanted = false
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["leave"])
      assert.strictEqual((yield* failureOf(call)).outcome, "NotApplied")
    }))

  it.effect("R47: A command that was given up before it starts is not sent", () =>
    Effect.gen(function*() {
      const { ask, commands, connection } = play("ready")
      const call = yield* ask(yield* Link.make(connection, commandTimeout), "acquire", { isWanted: () => false })
      assert.deepStrictEqual(commands(), [])
      assert.deepInclude({ ...yield* failureOf(call) }, { outcome: "NotApplied" })
    }))

  it.effect("R47: A command whose caller has left fails as given up, not as refused, if the server lacks its script", () =>
    Effect.gen(function*() {
      const { ask, commands, connection, refuse } = play("ready")
      const link = yield* Link.make(connection, commandTimeout)
      let isWanted = true
      const call = yield* ask(link, "evalsha", { isWanted: () => isWanted })
      isWanted = false
      yield* refuse("NOSCRIPT")
      assert.strictEqual((yield* failureOf(call)).cause, givenUp)
      assert.deepStrictEqual(commands(), ["evalsha"])
    }))

  it.effect("A command opens the connection of a lazy client", () =>
    Effect.gen(function*() {
      const { ask, connection } = play("wait")
      const link = yield* Link.make(connection, commandTimeout)
      yield* ask(link, "test")
      assert.strictEqual(connection.client.status, "connecting")
    }))

  it.effect("A command fails at once when the driver has stopped connecting", () =>
    Effect.gen(function*() {
      const { ask, become, connection, fail } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      const before = yield* ask(link, "before")
      yield* fail
      yield* become("end")
      const after = yield* ask(link, "after")
      for (const call of [before, after]) {
        const error = yield* failureOf(call)
        assert.deepInclude({ ...error }, { reason: "Unreachable", outcome: "NotApplied" })
        assert.include(error.message, "has given up reconnecting")
        // Redis may be back by now, so the last error is only the cause.
        assert.notInclude(error.message, "ECONNREFUSED")
        assert.include(messageOf(Object(error.cause).cause), "ECONNREFUSED")
      }
    }))

  it.effect("A command is sent on the next connection if a driver without a queue refuses it", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, refuse, reply } = play("ready")
      const link = yield* Link.make(connection, commandTimeout)
      const call = yield* ask(link, "test")
      yield* refuse("Stream isn't writeable and enableOfflineQueue options is false")
      assert.isFalse(yield* isOver(call))
      yield* become("close")
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["test", "test"])
      yield* reply("ok")
      assert.deepStrictEqual((yield* Fiber.join(call))._tag, "Success")
    }))
})

describe("a connection that is away", () => {
  it.effect("Patient commands wait for a connection, and others fail with the first failed attempt to connect", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, fail } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      const waiting = yield* ask(link, "waiting")
      const first = yield* ask(link, "first", { waitsForConnection: false })
      assert.isFalse(yield* isOver(first))
      yield* fail
      const second = yield* ask(link, "second", { waitsForConnection: false })
      for (const call of [first, second]) {
        const error = yield* failureOf(call)
        assert.deepInclude({ ...error }, { reason: "Unreachable", outcome: "NotApplied" })
        assert.include(error.message, "cannot connect to Redis at redis.test:6379: connect ECONNREFUSED")
      }
      yield* become("connecting")
      yield* failureOf(yield* ask(link, "while it connects again", { waitsForConnection: false }))
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["waiting"])
      assert.isFalse(yield* isOver(waiting))
      yield* ask(link, "third", { waitsForConnection: false })
      assert.deepStrictEqual(commands(), ["waiting", "third"])
    }))

  it.effect("A command does not fail when the connection was just lost, because the next attempt can succeed", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, fail } = play("ready")
      const link = yield* Link.make(connection, commandTimeout)
      yield* become("close")
      const call = yield* ask(link, "test", { waitsForConnection: false })
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["test"])
      yield* become("close")
      const next = yield* ask(link, "next", { waitsForConnection: false })
      assert.isFalse(yield* isOver(next))
      const waiting = yield* ask(link, "waiting")
      yield* fail
      assert.strictEqual((yield* failureOf(next)).outcome, "NotApplied")
      // It was sent, and its outcome is unknown.
      assert.strictEqual((yield* failureOf(call)).outcome, "Unknown")
      assert.isFalse(yield* isOver(waiting))
    }))

  it.effect("A command that was sent waits for the connection, and the driver repeats it", () =>
    Effect.gen(function*() {
      const { ask, become, connection, fail } = play("ready")
      const link = yield* Link.make(connection, commandTimeout)
      const call = yield* ask(link, "test")
      yield* become("close")
      yield* fail
      assert.isFalse(yield* isOver(call))
      yield* TestClock.adjust(commandTimeout)
      assert.strictEqual((yield* failureOf(call)).outcome, "Unknown")
    }))

  it.effect("A connection that was silent in its handshake and destroyed counts as away", () =>
    Effect.gen(function*() {
      const { ask, become, connection, destroyed } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout)
      yield* become("connect")
      yield* TestClock.adjust(commandTimeout)
      assert.strictEqual(destroyed(), 1)
      const error = yield* failureOf(yield* ask(link, "test", { waitsForConnection: false }))
      assert.include(error.message, "was not ready within 5s")
      const epoch = link.epoch()
      yield* become("close")
      assert.strictEqual(link.epoch(), epoch)
      yield* become("connect")
      yield* become("close")
      assert.strictEqual(link.epoch(), epoch + 1)
    }))

  it.effect("G55: A server that rejects the connection fails all commands at once, with its own message", () =>
    Effect.gen(function*() {
      const { ask, become, connection } = play("connect")
      const link = yield* Link.make(connection, commandTimeout)
      const before = yield* ask(link, "before")
      const refusal = Object.assign(new Error("WRONGPASS invalid username-password pair."), { name: "ReplyError" })
      yield* Effect.sync(() => connection.client.emit("error", refusal))
      yield* become("close")
      const after = yield* ask(link, "after")
      for (const call of [before, after]) {
        const error = yield* failureOf(call)
        assert.deepInclude({ ...error }, { reason: "Refused", outcome: "NotApplied" })
        assert.include(error.message, "WRONGPASS")
      }
    }))
})

describe("a server without a command", () => {
  it.effect("A server that refuses INFO cannot be used, and the error names the option that helps", () =>
    Effect.gen(function*() {
      for (const words of ["unknown command 'info', with args beginning with: ", "Command is not available: 'INFO'"]) {
        const { ask, become, connection } = play("connect")
        const link = yield* Link.make(connection, commandTimeout)
        const call = yield* ask(link, "test")
        const refusal = Object.assign(new Error(`ERR ${words}`), { name: "ReplyError" })
        yield* Effect.sync(() => connection.client.emit("error", refusal))
        yield* become("close")
        assert.include((yield* failureOf(call)).message, "Set the ioredis option `enableReadyCheck` to false")
      }
    }))

  it.effect("A server without WAIT cannot be used with `replicas`, and the error says so", () =>
    Effect.gen(function*() {
      const { ask, connection, refuse } = play("ready")
      const link = yield* Link.make(connection, commandTimeout)
      const call = yield* ask(link, "confirm")
      yield* refuse("ERR unknown command `wait`, with args beginning with: `1`, `500`")
      assert.include((yield* failureOf(call)).message, "WAIT, which the option `replicas` needs")
    }))
})

/** A server's reply to INFO. */
const info = (role: "master" | "slave", run = "run") => `run_id:${run}\r\nrole:${role}\r\nmaster_replid:${run}\r\n`

describe("a server that is not a primary", () => {
  const onServer = () => {}

  it.effect("R40: A replica gets no command, and the library connects to the next server", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, destroyed, detours, reply } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout, { onServer })
      const call = yield* ask(link, "test")
      for (const times of [1, 2]) {
        yield* become("ready")
        yield* reply(info("slave"))
        assert.deepStrictEqual([destroyed(), detours()], [times, times])
        yield* become("close")
      }
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["info", "info", "info"])
      yield* reply(info("master"))
      assert.strictEqual(commands().at(-1), "test")
      yield* reply("ok")
      assert.strictEqual((yield* Fiber.join(call))._tag, "Success")
    }))

  it.effect("R40: A command that a replica refuses goes to the next server, until its time limit", () =>
    Effect.gen(function*() {
      for (
        const words of [
          "READONLY You can't",
          "LOADING Redis is",
          "MASTERDOWN Link",
          "CLUSTERDOWN Hash",
          "UNBLOCKED force"
        ]
      ) {
        const { ask, become, commands, connection, destroyed, refuse } = play("ready")
        const link = yield* Link.make(connection, commandTimeout)
        const call = yield* ask(link, "test")
        for (const times of [1, 2]) {
          yield* refuse(words)
          assert.strictEqual(destroyed(), times, words)
          yield* become("close")
          yield* become("ready")
        }
        assert.deepStrictEqual(commands(), ["test", "test", "test"])
        yield* refuse(words)
        const failsFast = yield* ask(link, "failsFast", { waitsForConnection: false })
        assert.isFalse(yield* isOver(call))
        yield* TestClock.adjust(commandTimeout)
        for (const one of [failsFast, call]) {
          const error = yield* failureOf(one)
          assert.include(error.message, words)
          assert.deepInclude({ ...error }, { reason: "RefusedForNow", outcome: "NotApplied" })
        }
      }
    }))

  it.effect("R40: An answer to a command that the driver repeated at a replica is ignored, and the command goes to the next server", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, reply } = play("connecting")
      const link = yield* Link.make(connection, commandTimeout, { onServer })
      yield* become("ready")
      yield* reply(info("master"))
      const answer = later()
      const call = yield* Effect.forkChild(
        Effect.result(sendPlain(link, "test", { send: () => answer.promise, read: Effect.succeed }))
      )
      yield* Effect.yieldNow
      yield* become("close")
      yield* become("ready")
      answer.resolve("held by somebody else")
      yield* reply(info("slave"))
      assert.isFalse(yield* isOver(call))
      yield* ask(link, "next")
      assert.notInclude(commands(), "next")
      yield* TestClock.adjust(commandTimeout)
      // The outcome of the first sending is unknown.
      assert.strictEqual((yield* failureOf(call)).outcome, "Unknown")
    }))

  it.effect("R40: A replica is used if the client belongs to the caller, who gets its refusals", () =>
    Effect.gen(function*() {
      const { ask, connection, destroyed, refuse, reply } = play("ready", { owned: false })
      const link = yield* Link.make(connection, commandTimeout, { onServer })
      yield* reply(info("slave"))
      const call = yield* ask(link, "test")
      yield* refuse("READONLY You can't write against a read only replica.")
      assert.strictEqual((yield* failureOf(call)).reason, "RefusedForNow")
      assert.strictEqual(destroyed(), 0)
    }))
})

describe("a server that must identify itself", () => {
  it.effect("A server that refuses to identify itself can still be used", () =>
    Effect.gen(function*() {
      for (const answer of ["QUEUED", undefined, "NOPERM"]) {
        const { ask, commands, connection, refuse, reply } = play("ready")
        const link = yield* Link.make(connection, commandTimeout, { onServer: (server) => assert.isUndefined(server) })
        yield* ask(link, "test")
        yield* (answer === "NOPERM"
          ? refuse("NOPERM this user has no permissions to run the 'info' command")
          : reply(answer))
        assert.deepStrictEqual(commands(), ["info", "test"])
      }
    }))

  it.effect("An idle connection is dropped after `commandTimeout` if the server does not identify itself", () =>
    Effect.gen(function*() {
      const { commands, connection, destroyed } = play("ready")
      yield* Link.make(connection, commandTimeout, { onServer: () => {} })
      assert.deepStrictEqual(commands(), ["info"])
      yield* TestClock.adjust(commandTimeout)
      assert.strictEqual(destroyed(), 1)
    }))
})

describe("a caller's client that changes its connection without an event", () => {
  const setup = Effect.gen(function*() {
    const client = play("ready", { owned: false })
    const runs: Array<string | undefined> = []
    const link = yield* Link.make(client.connection, commandTimeout, { onServer: (server) => runs.push(server?.runId) })
    yield* client.reply(info("master", "first"))
    return { ...client, link, runs }
  })

  it.effect("R41: A caller's client is asked for its server before the next command, which belongs to a new epoch", () =>
    Effect.gen(function*() {
      const { ask, commands, handOff, link, reply, runs } = yield* setup
      yield* handOff
      const call = yield* ask(link, "test")
      assert.deepStrictEqual(commands(), ["info", "info"])
      yield* reply(info("master", "second"))
      assert.deepStrictEqual(commands(), ["info", "info", "test"])
      assert.deepStrictEqual(runs, ["first", "second"])
      assert.strictEqual(link.epoch(), 1)
      yield* reply("ok")
      assert.strictEqual((yield* Fiber.join(call))._tag, "Success")
    }))

  it.effect("A reply is read only when its server is known, because the driver may have sent the command to another one", () =>
    Effect.gen(function*() {
      const { commands, handOff, link, reply } = yield* setup
      const answer = later()
      const run = Effect.map(
        sendPlain(link, "test", { send: () => answer.promise, read: Effect.succeed }),
        () => link.server()?.runId
      )
      const call = yield* Effect.forkChild(run)
      yield* Effect.yieldNow
      yield* handOff
      answer.resolve("granted")
      yield* Effect.yieldNow
      assert.deepStrictEqual(commands(), ["info", "info"])
      assert.isFalse(yield* isOver(call))
      yield* reply(info("master", "second"))
      assert.strictEqual(yield* Fiber.join(call), "second")
    }))
})

describe("a connection to a database other than 0", () => {
  it.effect("A connection is used when SELECT has worked, also if it was ready before", () =>
    Effect.gen(function*() {
      for (const status of ["ready", "connecting"]) {
        const { ask, become, commands, connection, reply } = play(status, { db: 3 })
        const link = yield* Link.make(connection, commandTimeout, { database: 3 })
        yield* ask(link, "test")
        if (status !== "ready") yield* become("ready")
        assert.deepStrictEqual(commands(), ["select 3"])
        yield* reply("OK")
        assert.deepStrictEqual(commands(), ["select 3", "test"])
      }
    }))

  it.effect("A connection is not used when SELECT was refused, and the next call tries again", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, refuse, reply } = play("connecting", { db: 3 })
      const link = yield* Link.make(connection, commandTimeout, { database: 3 })
      const first = yield* ask(link, "first")
      yield* become("ready")
      yield* refuse("NOPERM this user has no permissions to run the 'select' command")
      const error = yield* failureOf(first)
      assert.deepInclude({ ...error }, { reason: "Refused", outcome: "NotApplied" })
      assert.include(error.message, "database 3")
      yield* ask(link, "second")
      assert.deepStrictEqual(commands(), ["select 3", "select 3"])
      yield* reply("OK")
      assert.deepStrictEqual(commands(), ["select 3", "select 3", "second"])
    }))

  it.effect("A command that the driver repeated before SELECT can have run in database 0, so its answer is ignored", () =>
    Effect.gen(function*() {
      for (const works of [true, false]) {
        const { become, connection, refuse, reply } = play("ready", { db: 3 })
        const link = yield* Link.make(connection, commandTimeout, { database: 3 })
        yield* reply("OK")
        const answer = later()
        const call = yield* Effect.forkChild(
          Effect.result(sendPlain(link, "test", { send: () => answer.promise, read: Effect.succeed }))
        )
        yield* Effect.yieldNow
        yield* become("close")
        yield* become("ready")
        answer.resolve("granted")
        yield* Effect.yieldNow
        assert.isFalse(yield* isOver(call))
        yield* (works ? reply("OK") : refuse("NOPERM"))
        const result = yield* Fiber.join(call)
        if (works) assert.isTrue(Result.isSuccess(result))
        else {assert.deepInclude({ ...(yield* Effect.flip(Effect.fromResult(result))) }, {
            reason: "Refused",
            outcome: "Unknown"
          })}
      }
    }))

  it.effect("A connection is used only after the driver has repeated its earlier commands", () =>
    Effect.gen(function*() {
      const { ask, become, commands, connection, selectElsewhere } = play("ready", { db: 0, owned: false })
      const link = yield* Link.make(connection, commandTimeout, { database: 0 })
      yield* become("close")
      yield* ask(link, "leave")
      // On its way to ready the driver goes from database to database, for each command that it sends again.
      connection.client.status = "ready"
      yield* selectElsewhere(3)
      yield* selectElsewhere(0)
      assert.deepStrictEqual(commands(), [])
      yield* become("ready")
      assert.deepStrictEqual(commands(), ["leave"])
    }))

  it.effect("G56: The text of a script that the server lacks is not sent while the client is in another database", () =>
    Effect.gen(function*() {
      const { ask, commands, connection, refuse, selectElsewhere } = play("ready", { owned: false })
      const link = yield* Link.make(connection, commandTimeout, { database: 0 })
      yield* ask(link, "script")
      yield* selectElsewhere(3)
      yield* refuse("NOSCRIPT")
      assert.deepStrictEqual(commands(), ["script"])
      yield* selectElsewhere(0)
      assert.deepStrictEqual(commands(), ["script", "eval"])
    }))

  it.effect("G56: A connection is not used if other code moves it to another database while `SELECT` is under way", () =>
    Effect.gen(function*() {
      const { ask, commands, connection, reply, selectElsewhere } = play("ready", { db: 3, owned: false })
      const link = yield* Link.make(connection, commandTimeout, { database: 3 })
      yield* ask(link, "waits")
      yield* selectElsewhere(7)
      yield* reply("OK")
      assert.deepStrictEqual(commands(), ["select 3"])
      yield* selectElsewhere(3)
      yield* reply("OK")
      assert.deepStrictEqual(commands(), ["select 3", "select 3", "waits"])
    }))

  it.effect("G56: A connection is not used while other code has moved it to another database, and is not moved back", () =>
    Effect.gen(function*() {
      const { ask, commands, connection, reply, selectElsewhere } = play("ready", { db: 3, owned: false })
      const link = yield* Link.make(connection, commandTimeout, { database: 3 })
      yield* reply("OK")
      yield* selectElsewhere(0)
      const call = yield* ask(link, "waits")
      const late = yield* ask(link, "late")
      assert.deepStrictEqual(commands(), ["select 3"])
      yield* selectElsewhere(3)
      yield* reply("OK")
      assert.deepStrictEqual(commands(), ["select 3", "select 3", "waits", "late"])
      yield* selectElsewhere(7)
      const never = yield* ask(link, "never")
      yield* TestClock.adjust(commandTimeout)
      const error = yield* failureOf(never)
      assert.deepInclude({ ...error }, { reason: "RefusedForNow", outcome: "NotApplied" })
      assert.include(error.message, "switched the client from database 3 to 7")
      yield* Effect.all([failureOf(call), failureOf(late)])
      assert.lengthOf(commands(), 4)
    }))
})

it.effect("Closing settles the commands that are under way, those that wait, and later ones", () =>
  Effect.gen(function*() {
    const scope = yield* Scope.make()
    const { ask, become, connection } = play("ready")
    const link = yield* Scope.provide(Link.make(connection, commandTimeout), scope)
    const sent = yield* ask(link, "sent")
    yield* become("close")
    const waiting = yield* ask(link, "waiting")
    yield* Scope.close(scope, Exit.void)
    const after = yield* ask(link, "after")
    assert.deepInclude({ ...(yield* failureOf(sent)) }, { reason: "Unreachable", outcome: "Unknown" })
    for (const call of [waiting, after]) {
      assert.deepInclude({ ...(yield* failureOf(call)) }, { reason: "Unreachable", outcome: "NotApplied" })
    }
  }))

it.effect("A client that many layers share has one listener for each event, and none after they have closed", () =>
  Effect.gen(function*() {
    const { become, connection } = play("ready")
    const { client } = connection
    const scope = yield* Scope.make()
    const links = yield* Effect.forEach(
      Array.from({ length: 12 }),
      () => Scope.provide(Link.make(connection, commandTimeout), scope)
    )
    const events = client.eventNames()
    assert.includeMembers(events, ["close", "error"])
    for (const event of events) assert.strictEqual(client.listenerCount(event), 1, String(event))
    yield* become("close")
    for (const link of links) assert.strictEqual(link.epoch(), 1)
    yield* Scope.close(scope, Exit.void)
    assert.deepStrictEqual(client.eventNames(), [])
  }))

it.live("Both connections of `layerRedis` have the ioredis options of the caller", () =>
  Effect.gen(function*() {
    const connectionName = "both-of-layerRedis"
    const theirs = yield* Effect.acquireRelease(
      Effect.sync(() => new Redis(redisUrl())),
      (client) => Effect.sync(() => client.disconnect())
    )
    const context = yield* Layer.build(Dlock.layerRedis({ url: redisUrl(), redis: { connectionName } }))
    const { health } = Context.get(context, Dlock.Dlock)
    yield* Effect.repeat(health, { until: ({ isSubscribed }) => isSubscribed })
    const clients = String(yield* Effect.promise(() => theirs.client("LIST")))
    assert.lengthOf(clients.split(`name=${connectionName}`), 3)
  }))

it.live("The driver never changes a connection of the library without an event", () =>
  Effect.gen(function*() {
    const theirs = yield* Effect.acquireRelease(
      Effect.sync(() => new Redis(redisUrl(), { lazyConnect: true })),
      (client) => Effect.sync(() => client.disconnect())
    )
    const own = yield* Layer.build(Layer.provideMerge(PubSubLayer.layer, RedisLayer.layer({ url: redisUrl() })))
    const beside = yield* Layer.build(Layer.provide(PubSubLayer.layer, RedisLayer.layerClient(theirs)))
    const { PubSub } = PubSubLayer
    for (
      const { client } of [Context.get(own, RedisLayer.Redis), Context.get(own, PubSub), Context.get(beside, PubSub)]
    ) {
      assert.strictEqual(Reflect.get(client.options, "maintNotifications"), "disabled")
    }
  }))

it.live("The time limit of the driver is off, because it would fail commands and keep a dead connection", () =>
  Effect.gen(function*() {
    // SAFETY: the type does not have it, but a program can pass it.
    const options = { url: redisUrl(), commandTimeout: 1 } as RedisLayer.Options
    const theirs = yield* Effect.acquireRelease(
      Effect.sync(() => new Redis(redisUrl(), { commandTimeout: 1, lazyConnect: true })),
      (client) => Effect.sync(() => client.disconnect())
    )
    for (const layer of [RedisLayer.layer(options), RedisLayer.layerClient(theirs)]) {
      const context = yield* Layer.build(Layer.provideMerge(PubSubLayer.layer, layer))
      const commands = Context.get(context, RedisLayer.Redis).client
      const messages = Context.get(context, PubSubLayer.PubSub).client
      assert.strictEqual(commands.options.commandTimeout, commands === theirs ? 1 : undefined)
      assert.isUndefined(messages.options.commandTimeout)
    }
  }))

describe("R79 (slow start)", () => {
  const readsOn = (connection: Parameters<typeof Link.make>[0]) =>
    Effect.map(Link.make(connection, commandTimeout), (link) => {
      const sent: Array<ReturnType<typeof later>> = []
      const failures: Array<string> = []
      const read = Effect.sync(() =>
        link.send({
          mayBePaced: true,
          encode: () => ({ send: () => sent[sent.push(later()) - 1]!.promise }),
          onReply: () => {},
          onFailure: ({ cause }) => failures.push(messageOf(cause)),
          onReplyLost: () => {}
        })
      )
      const settle = (how: (last: ReturnType<typeof later>) => void) =>
        Effect.andThen(Effect.sync(() => how(sent.at(-1)!)), nextTurn)
      const [lose, answer] = [settle(({ reject }) => reject(abandoned)), settle(({ resolve }) => resolve("OK"))]
      return { answer, failures, lose, read, sent }
    }).pipe(TestEdition.silent)

  it.effect("The pacing ends when no call is pending", () =>
    Effect.gen(function*() {
      const { answer, lose, read, sent } = yield* readsOn(play("ready").connection)
      yield* Effect.all([read, lose, lose, answer, read, read, read])
      assert.lengthOf(sent, 3 + 3)
    }))

  it.effect("A call that times out while it waits for its turn names the limits", () =>
    Effect.gen(function*() {
      // The first timeout would close a client of the library.
      const { failures, lose, read, sent } = yield* readsOn(play("ready", { owned: false }).connection)
      yield* Effect.all([read, lose, lose, read, TestClock.adjust(commandTimeout)])
      assert.lengthOf(sent, 3)
      assert.include(failures[1], "`maxmemory-clients`")
    }))

  it.effect("A command that the driver has given up starts the pacing at once", () =>
    Effect.gen(function*() {
      const resending = { onOpen: () => {}, hasGivenUp: () => true }
      const { read, sent } = yield* readsOn({ ...play("ready").connection, resending })
      yield* Effect.all([read, Effect.sync(() => sent[0]!.reject(new Error("max retries"))), nextTurn, read])
      assert.lengthOf(sent, 2)
    }))

  it("The renewal of a shared job is never paced", () => {
    assert.deepStrictEqual([Lua.join, Lua.refreshFlights].map(mayBePaced), [true, false])
  })
})
