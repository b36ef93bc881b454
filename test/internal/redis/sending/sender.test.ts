/** How the sender batches requests and delivers their answers, on a fake server. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { BackendError } from "../../../../src/DlockError.js"
import type { Call } from "../../../../src/internal/redis/connection/call.js"
import * as Failures from "../../../../src/internal/redis/connection/failures.js"
import * as Lua from "../../../../src/internal/redis/lua/generated.js"
import type { AnswerOf } from "../../../../src/internal/redis/lua/script.js"
import { Backlog } from "../../../../src/internal/redis/sending/backlog.js"
import { Backpressure } from "../../../../src/internal/redis/sending/backpressure.js"
import { Batch, readBatchReply } from "../../../../src/internal/redis/sending/batch.js"
import * as Outbox from "../../../../src/internal/redis/sending/outbox.js"
import type { BatchRequest } from "../../../../src/internal/redis/sending/request.js"
import { PendingRequest } from "../../../../src/internal/redis/sending/request.js"
import { BatchCall } from "../../../../src/internal/redis/sending/scriptCalls.js"
import { ScriptServer } from "../../../../src/internal/redis/sending/scriptServer.js"
import { Sender } from "../../../../src/internal/redis/sending/sender.js"
import { makeServerClock } from "../../../../src/internal/redis/sending/serverClock.js"
import { plainRelease } from "../../../support/leaving.js"
import { playLink } from "../playedLink.js"

const now = "1700000000000000"

const leaveOf = (token: string): Lua.LeaveInput => ({
  locks: [[`lock:${token}`, `order:${token}`]],
  inbox: "inbox",
  items: [{ lock: 0, token, ...plainRelease }]
})

/**
 * A sender, a bare outbox, and what they send: the names of the scripts, and functions that play the server for each
 * call.
 */
const setup = ({ isClusterNode = false, routesItself = false, writesLate = false } = {}) => {
  const played = playLink()
  const names: Array<string> = []
  const calls: Array<(answers: ReadonlyArray<unknown> | string | number) => void> = []
  const carried: Array<Call> = []
  const send = (call: Call): void => {
    played.link.send(call)
    for (const { name, reply } of played.sent.splice(0)) {
      names.push(name)
      carried.push(call)
      calls.push((answers) => reply(Array.isArray(answers) ? JSON.stringify([1.7e12, now, answers]) : answers))
    }
  }
  const waits: Array<keyof Outbox.Soon> = []
  const waitFor = (name: keyof Outbox.Soon) => (run: () => void) => {
    waits.push(name)
    setImmediate(run)
  }
  const soon = { next: waitFor("next"), afterTurn: waitFor("afterTurn") }
  const clock = makeServerClock()
  /** What the backpressure learns of each reply. */
  const answered: Array<number> = []
  const server = new ScriptServer({
    clock,
    now: () => 0,
    onReply: ({ requests }) => void answered.push(requests),
    epoch: () => 0,
    isClusterNode,
    identity: () => ({ isClustered: false, evictsBy: undefined }),
    highWater: undefined,
    pins: () => ({ isOn: false, mayRemain: false, evictsBy: undefined }),
    addGrace: () => {}
  })
  const options = { link: { send }, server, soon, writesLate }
  const backlog = new Backlog({
    ...{ policy: new Backpressure(1_000), commandTimeout: Duration.seconds(1) },
    ...{ link: played.link, now: () => 0, fork: () => {} }
  })
  const sender = new Sender({ ...options, backlog, inbox: "inbox", metadata: "", routesItself })
  const outbox = new Outbox.Outbox("locks", ["inbox"], options)
  const add = (request: Release, resume: (result: Effect.Effect<unknown, BackendError>) => void = () => {}) =>
    outbox.add(new PendingRequest(request, { resume }))
  return { add, answered, calls, carried, names, outbox, sender, server, waits }
}

type Release = BatchRequest<Lua.LeaveInput, AnswerOf<typeof Lua.leave>>

const releaseOf = (token = "a", changes: Partial<Release> = {}): Release => ({
  script: Lua.leave,
  batch: "locks",
  token,
  keys: [[token]],
  input: () => leaveOf(token),
  terms: () => [],
  success: () => [],
  read: () => Effect.succeed("Left"),
  ...changes
})

const ofSize = (size: number): Release => releaseOf("a", { keys: Array.from({ length: size }, () => ["a"]) })

const nextTurn = Effect.promise(() => new Promise(setImmediate))

/** Sends the requests within one turn. Returns the scripts that are sent for them. */
const sendAll = ({ names, sender }: ReturnType<typeof setup>, requests: ReadonlyArray<Release>) =>
  Effect.suspend(() => {
    for (const request of requests) Effect.runFork(sender.send(request))
    return Effect.as(nextTurn, names)
  })

/** Releases two locks in one call. */
const releaseTwo = Effect.gen(function*() {
  const { calls, sender } = setup()
  const leave = (token: string) => Effect.exit(sender.send(releaseOf(token)))
  const fiber = yield* Effect.forkChild(Effect.all([leave("a"), leave("b")], { concurrency: 2 }))
  while (calls.length === 0) yield* nextTurn
  return { calls, exits: Fiber.join(fiber) }
})

it.effect("R8: The error of one request of several names its line in a Lua file", () =>
  Effect.gen(function*() {
    const { calls, exits } = yield* releaseTwo
    const last = Lua.run.lua.split("\n").length
    calls[0]?.([`ERR it broke script: abc, on @user_script:${last}.`, 1])
    const [failed, left] = yield* exits
    const error: BackendError = yield* Effect.flip(failed)
    assert.match(String(error.cause), /it broke, at (run|answer)\.lua:\d+/)
    assert.strictEqual(left._tag, "Success")
  }))

it.effect("G55: After a lost reply, a request that sends itself again cannot fail as not applied", () =>
  Effect.gen(function*() {
    const { calls, carried, sender } = setup()
    const request = releaseOf("a", { read: () => sender.send(releaseOf("a", { isWanted: () => false })) })
    const fiber = yield* Effect.forkChild(
      Effect.forEach([request, request], (one) => Effect.flip(sender.send(one)), { concurrency: 2 })
    )
    while (calls.length === 0) yield* nextTurn
    carried[0]?.onReplyLost()
    calls[0]?.([1, 1])
    assert.deepStrictEqual((yield* Fiber.join(fiber)).map(({ outcome }) => outcome), ["Unknown", "Unknown"])
  }))

it.effect("R51, R66: Reads share a command, and keep their order with the requests for flights", () =>
  Effect.gen(function*() {
    const kinds = ["reads", "reads", "flights", "flights", "flights", "reads", "reads"] as const
    const names = yield* sendAll(setup(), kinds.map((batch) => releaseOf("a", { batch })))
    assert.deepStrictEqual(names, ["runReads", "leave", "runFlights", "runReads"])
  }))

it.effect("R37, R51: The end of a flight is sent before the joins that follow it, though only they wait for a connection", () =>
  Effect.gen(function*() {
    const requests = [false, true, true].map((waitsForConnection) =>
      releaseOf("a", { batch: "flights", waitsForConnection })
    )
    const made = setup()
    assert.deepStrictEqual(yield* sendAll(made, requests), ["leave", "runFlights"])
    assert.deepStrictEqual(made.carried.map(({ waitsForConnection }) => waitsForConnection), [false, true])
  }))

it.effect("R47, R51: Requests stay in order when the server refuses a call with keys of several slots", () =>
  Effect.gen(function*() {
    const { add, carried, names, outbox } = setup()
    const sent: Array<string> = []
    const leave = (token: string) =>
      add(
        releaseOf(token, {
          input: () => {
            sent.push(token)
            return leaveOf(token)
          }
        })
      )
    leave("a")
    leave("b")
    while (names.length === 0) yield* nextTurn
    sent.length = 0
    leave("c")
    const cause = new Error("CROSSSLOT Keys in request don't hash to the same slot")
    carried[0]?.onFailure({ reason: "Refused", outcome: "NotApplied", cause })
    leave("d")
    outbox.flush()
    assert.deepStrictEqual(sent, ["a", "b", "c", "d"])
    assert.deepStrictEqual(names, ["run", "leave", "leave", "leave", "leave"])
  }))

it("R51: On a cluster, requests with the same hash tag share a call and stay in order", () => {
  const { add, calls, names, outbox } = setup({ isClusterNode: true })
  const answered: Array<string> = []
  for (const key of ["{a}1", "{b}1", "{c}1", "{a}2", "{c}2", "{a}3"]) {
    add(releaseOf(key), () => answered.push(key))
  }
  outbox.flush()
  assert.deepStrictEqual(names, ["run", "leave", "run"])
  calls[0]?.(now)
  calls[2]?.(now)
  assert.deepStrictEqual(answered, ["{a}1", "{a}2", "{a}3", "{c}1", "{c}2"])
})

/** Starts requests for these numbers of locks. Returns the scripts that are sent for them. */
const scriptsFor = ({ add, names, outbox }: ReturnType<typeof setup>, sizes: ReadonlyArray<number>) => {
  for (const size of sizes) add(ofSize(size))
  outbox.flush()
  return names.splice(0)
}

it("R22, R51: A request counts once for each of its locks", () => {
  assert.deepStrictEqual(scriptsFor(setup(), [4, 3, 1]), ["run"])
  assert.deepStrictEqual(scriptsFor(setup(), [4, 3, 2, 2]), ["run", "run"])
  assert.deepStrictEqual(scriptsFor(setup(), [1, 1, 64, 1, 1]), ["run", "leave", "run"])
})

it.effect("R51: On a cluster, a request for several locks is a command of its own, in its place", () =>
  Effect.gen(function*() {
    const names = yield* sendAll(setup({ isClusterNode: true }), [1, 1, 2, 1, 1].map(ofSize))
    assert.deepStrictEqual(names, ["run", "leave", "run"])
  }))

it.effect("R51: A caller's cluster client gets no batches", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* sendAll(setup({ routesItself: true }), [1, 1].map(ofSize)), ["leave", "leave"])
  }))

it.effect("R47: A request that was given up before it starts is not sent", () =>
  Effect.gen(function*() {
    const { names, sender } = setup()
    for (const batch of ["locks", undefined] as const) {
      const error = yield* Effect.flip(sender.send(releaseOf("a", { batch, isWanted: () => false })))
      assert.strictEqual(error.outcome, "NotApplied")
    }
    assert.isEmpty(names)
  }))

it.effect("R51: The time alone answers all requests of a call, and any other reply fails them", () =>
  Effect.gen(function*() {
    for (
      const reply of [
        Number(now),
        now,
        1,
        -Number(now),
        2 ** 60,
        "",
        "1",
        "OK",
        "QUEUED",
        `-${now.slice(1)}`,
        `${now.slice(1)}x`
      ]
    ) {
      const { calls, exits } = yield* releaseTwo
      calls[0]?.(reply)
      const expected = String(reply) === now ? "Success" : "Failure"
      assert.deepStrictEqual((yield* exits).map(({ _tag }) => _tag), [expected, expected], String(reply))
    }
  }))

/** Starts releases, and returns how many calls they have caused. Nothing is left to the end of the turn. */
const callsFor = ({ add, names }: ReturnType<typeof setup>, count: number): number => {
  for (let i = 0; i < count; i++) add(releaseOf())
  return names.splice(0).length
}

it.effect.each([true, false])(
  "R51: An answer waits for the end of the turn only while the client has not written a call (writes late: %s)",
  (writesLate) =>
    Effect.gen(function*() {
      const made = setup({ writesLate })
      let answered = 0
      for (let i = 0; i < 16; i++) made.add(releaseOf(), () => answered++)
      yield* nextTurn
      made.calls[0]?.(now)
      assert.strictEqual(answered, 8)
      callsFor(made, 8)
      made.calls[1]?.(now)
      assert.strictEqual(answered, writesLate ? 8 : 16)
      yield* nextTurn
      assert.strictEqual(answered, 16)
    })
)

it.effect("R51: Only a request that follows an unanswered call waits for the end of the turn", () =>
  Effect.gen(function*() {
    const made = setup()
    const { calls, names, waits } = made
    const waitsOf = (count: number) =>
      Effect.gen(function*() {
        assert.strictEqual(callsFor(made, count), 0)
        yield* nextTurn
        assert.deepStrictEqual(names.splice(0), ["run"])
        return waits.splice(0)
      })
    assert.deepStrictEqual(yield* waitsOf(2), ["next"])
    assert.deepStrictEqual(yield* waitsOf(3), ["afterTurn"])
    assert.deepStrictEqual(yield* waitsOf(2), ["afterTurn"])
    calls[0]?.(now)
    assert.deepStrictEqual(yield* waitsOf(2), ["next"])
    made.carried[1]?.onFailure(Failures.layerClosed)
    assert.deepStrictEqual(yield* waitsOf(2), ["next"])
  }))

it("R51: Requests share a group if they have the same name and terms, and tokens of the same length", () => {
  const batch = new Batch(["inbox"])
  const requests = [["leave", "a", 0], ["leave", "b", 0], ["leave", "c", 1], ["leave", "dd", 1], [
    "other",
    "ee",
    1
  ]] as const
  for (const [name, token, time] of requests) batch.add(name, [[token]], token, [time])
  assert.strictEqual(batch.args.join(" "), "inbox leave 2 ab 0 leave 1 c 1 leave 1 dd 1 other 1 ee 1")
  assert.deepStrictEqual(batch.keys, ["a", "b", "c", "dd", "ee"])
})

/** Sends a call with a release for each token. `sent` lists every later sending of a token, shared or alone. */
const releaseAll = (tokens: ReadonlyArray<string>) => {
  const made = setup()
  const [givenUp, sent] = [new Set<string>(), new Array<string>()]
  const outcomes: Record<string, unknown> = {}
  for (const token of tokens) {
    made.add(
      releaseOf(token, {
        isWanted: () => !givenUp.has(token),
        input: () => {
          sent.push(token)
          return leaveOf(token)
        }
      }),
      (answer) => {
        outcomes[token] = Effect.runSync(Effect.catch(answer, ({ outcome }) => Effect.succeed(outcome)))
      }
    )
  }
  made.outbox.flush()
  sent.length = 0
  return { ...made, givenUp, outcomes, sent }
}

it("R47: A call that is sent again leaves out the requests that were given up meanwhile", async () => {
  const { calls, carried, givenUp, outcomes, sent } = releaseAll(["a", "b", "c"])
  givenUp.add("a").add("c")
  assert.isTrue(carried[0]?.isWanted?.())
  carried[0]?.encode(0)
  calls[0]?.(now)
  assert.deepStrictEqual([sent, outcomes], [["b"], { b: "Left" }])
  await Effect.runPromise(nextTurn)
  assert.deepStrictEqual(outcomes, { a: "NotApplied", b: "Left", c: "NotApplied" })
})

it("R8, R47: If Redis refuses a whole call, each request that is still wanted is sent alone", () => {
  const { carried, givenUp, names, outcomes, sent } = releaseAll(["a", "b", "c"])
  givenUp.add("b")
  carried[0]?.onFailure({
    reason: "Refused",
    outcome: "NotApplied",
    cause: new Error("NOPERM No permissions to access a key")
  })
  assert.deepStrictEqual([names, sent, outcomes], [["run", "leave", "leave"], ["a", "c"], { b: "NotApplied" }])
})

it.each(
  [
    ["Refused", "NotApplied", "MOVED 1 127.0.0.1:7000"],
    ["Refused", "Unknown", "ERR in the script"],
    ["RefusedForNow", "NotApplied", "BUSY Redis is busy"],
    ["Timeout", "Unknown", "no answer"]
  ] as const
)("R51: All requests of a call get the failure %s, %s, %s", (reason, outcome, words) => {
  const { carried, names, outcomes } = releaseAll(["a", "b"])
  carried[0]?.onFailure({ reason, outcome, cause: new Error(words) })
  assert.deepStrictEqual([names, outcomes], [["run"], { a: outcome, b: outcome }])
})

it.effect("R51: An unreadable reply gives each request the error that it would have got alone", () =>
  Effect.gen(function*() {
    const { calls, exits } = yield* releaseTwo
    calls[0]?.("QUEUED")
    for (const exit of yield* exits) assert.strictEqual((yield* Effect.flip(exit)).reason, "RefusedForNow")
  }))

it("R51: The answers 0 and 1 can be text, as they are for a client with `stringNumbers`", () => {
  const { calls, names, outcomes } = releaseAll(["a", "b"])
  calls[0]?.(["1", "0"])
  assert.deepStrictEqual([names, outcomes], [["run", "leave"], { a: "Left" }])
})

it("R3: A reply tells the process the server's time, unless it is unreadable", () => {
  for (const [reply, atMost] of [[now, 1.7e12 + 1], [[1, 1], 1.7e12 + 1], ["OK", 0]] as const) {
    const { calls, server } = releaseAll(["a", "b"])
    calls[0]?.(reply)
    assert.strictEqual(server.millisAt(0), atMost)
  }
})

it.effect("R51: The collected requests are sent before one that cannot be part of a batch", () =>
  Effect.gen(function*() {
    const batches = ["flights", "flights", "flights", "locks", "locks", undefined] as const
    const names = yield* sendAll(setup(), batches.map((batch) => releaseOf("a", { batch })))
    assert.deepStrictEqual(names, ["leave", "runFlights", "run", "leave"])
  }))

it("R51: Requests that wait for a connection do not share a call with those that do not", () => {
  const { add, carried, outbox } = setup()
  for (const waitsForConnection of [true, true, false, false, true, true]) {
    add(releaseOf("a", { waitsForConnection }))
  }
  outbox.flush()
  assert.deepStrictEqual(carried.map(({ waitsForConnection }) => waitsForConnection), [true, false, true])
})

it.effect.each(["input", "terms", "read"] as const)(
  "A defect in `%s` of one request fails that request alone",
  (broken) =>
    Effect.gen(function*() {
      const { calls, sender } = setup()
      const defect = new Error("a bug")
      const fail = () => {
        throw defect
      }
      const sound = sender.send(releaseOf())
      const faulty = sender.send(releaseOf("a", { [broken]: fail }))
      const all = Effect.forEach([faulty, sound], (request) => Effect.exit(request), { concurrency: 2 })
      const fiber = yield* Effect.forkChild(all)
      while (calls.length === 0) yield* nextTurn
      calls[0]?.(broken === "read" ? [1, 1] : [1])
      const [died, left] = yield* Fiber.join(fiber)
      assert(died?._tag === "Failure")
      assert.strictEqual(Cause.squash(died.cause), defect)
      assert.strictEqual(yield* left!, "Left")
    })
)

it.effect.each([`[1700000000000,[1,1]]`, `[1700000000000,0,[1,1]]`, `["soon","${now}",[1,1]]`])(
  "The reply %s is unreadable, because a grant takes its fence from the time",
  (reply) =>
    Effect.gen(function*() {
      const { calls, exits } = yield* releaseTwo
      calls[0]?.(reply)
      for (const exit of yield* exits) assert.strictEqual((yield* Effect.flip(exit)).outcome, "Unknown")
    })
)

it("R22: The outbox sends smaller batches after a reply that shows contention, and for slow requests", () => {
  const batchesAfter = (reply: ReadonlyArray<unknown> | string, isSlow = false): number => {
    const made = setup()
    scriptsFor(made, [1, 1])
    made.calls[0]?.(reply)
    scriptsFor(made, [1])
    const request = releaseOf("a", { isSlow })
    for (let i = 0; i < 64; i++) made.add(request)
    return made.names.length
  }
  assert.strictEqual(batchesAfter(now), 2)
  assert.strictEqual(batchesAfter(now, true), 8)
  assert.strictEqual(batchesAfter([1, ["1700000000000", [["Waiter"]]]]), 8)
})

it("R51: For flights, only a reply with a payload counts as contention", () => {
  const follows = [1_700_000_000_000, [["1700000000000", "Follows", 1, 1]]]
  assert.isFalse(readBatchReply("flights", JSON.stringify(follows))?.isContended)
  assert.isTrue(readBatchReply("flights", [1_700_000_000_000, [["1700000000000", "Cached", "{}"]]])?.isContended)
})

it.effect("R76: The reply to a batch counts for each of its requests, and an overdue one for none", () =>
  Effect.gen(function*() {
    const played = setup()
    yield* sendAll(played, [releaseOf("a"), releaseOf("b")])
    played.calls[0]!([1, 1])
    played.carried[0]!.onOverdueReply?.(JSON.stringify([1.7e12, now, [1, 1]]), 0)
    assert.deepStrictEqual(played.answered, [2, 0])
  }))

it.for([["only results", [Lua.finish, Lua.finish], false], ["a join", [Lua.finish, Lua.join], true]] as const)(
  "R79: Whether a batch with %s may be paced follows from its replies",
  ([, scripts, mayBePaced]) => {
    const members = scripts.map((script) =>
      new PendingRequest({ ...releaseOf(), script: Object(script) }, { resume() {} })
    )
    const owner = { kind: "flights", head: [], onBatchEnd() {}, sendAlone() {}, defer() {} } as const
    assert.strictEqual(new BatchCall(setup().server, members, owner).mayBePaced, mayBePaced)
  }
)

it.effect("G13, R42: Each first request waits for its own `TIME`, and later ones for a single reply behind those", () =>
  Effect.gen(function*() {
    const played = setup()
    const sent: Array<string> = []
    const send = (token: string) => {
      const input = () => (sent.push(token), leaveOf(token))
      return sendAll(played, [releaseOf(token, { needsServerTime: true, input })])
    }
    const answerTime = (index: number) =>
      Effect.suspend(() => {
        played.carried[index]?.onReply(["1700000000", "0"], 0)
        return Effect.map(nextTurn, () => sent.join(" "))
      })
    yield* Effect.forEach(["first", "second"], send)
    // The reply to an `age` can come between these two.
    assert.strictEqual(yield* answerTime(0), "first")
    yield* Effect.forEach(["later", "last"], send)
    assert.strictEqual(yield* answerTime(1), "first second")
    assert.strictEqual(yield* answerTime(played.names.lastIndexOf("plain") - 1), "first second later last")
  }))

it.effect("A request that needs `TIME` only to keep its turn is sent even if the server refuses that", () =>
  Effect.gen(function*() {
    const played = setup()
    const request = releaseOf("a", { needsServerTime: true })
    yield* sendAll(played, [request])
    played.server.onReply(1.7e12, 0)
    yield* sendAll(played, [request])
    for (const call of [...played.carried]) call.onFailure({ ...Failures.givenUp, reason: "Refused" })
    yield* nextTurn
    assert.deepStrictEqual(played.names, ["plain", "plain", "leave"])
  }))
