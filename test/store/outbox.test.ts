/** The answers to requests that were sent together, from a server that is played. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { BackendError } from "../../src/DlockError.js"
import * as Failures from "../../src/internal/redis/connection/failure.js"
import type { Callbacks, Exchange, Link } from "../../src/internal/redis/connection/link.js"
import type { Client } from "../../src/internal/redis/driver/clients.js"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import * as Outbox from "../../src/internal/redis/outbox.js"
import type { Runner, Script } from "../../src/internal/redis/script.js"

const now = "1700000000000000"

const leaveOf = (token: string): Lua.LeaveInput => ({
  locks: [[`lock:${token}`, `order:${token}`]],
  inbox: "inbox",
  items: [{ lock: 0, token, time: 0 }]
})

/**
 * An outbox, and what it sends: the names of the scripts, and a function for each call. The function plays the server. It
 * returns whether the answers counted.
 */
const makeOutbox = (script: Script<Outbox.Batch, unknown>, needsOneSlot = false) => {
  const names: Array<string> = []
  const calls: Array<(answers: ReadonlyArray<unknown> | string | number) => boolean> = []
  const failures: Array<Callbacks<never>["onFailure"]> = []
  // SAFETY: the exchanges of this test do not use it.
  const client = {} as Client
  const start = <Reply, Answer>(
    make: () => Exchange<Reply, Answer>,
    { onAnswer, onFailure }: Callbacks<Answer>
  ): void => {
    failures.push(onFailure)
    const before = names.length
    const exchange = make()
    if (names.length === before) names.push(script.name)
    calls.push((answers) => {
      void exchange.send(client)
      const reply = Array.isArray(answers) ? JSON.stringify([1_700_000_000_000, now, answers]) : answers
      // SAFETY: the outbox reads any reply.
      const answer = exchange.receive(reply as Reply, 0)
      if (answer !== undefined) onAnswer(answer)
      return answer !== undefined
    })
  }
  const link: Pick<Link, "beforeSend" | "isRefusedBy" | "start"> = {
    beforeSend: [],
    isRefusedBy: (error) => String(error).startsWith("READONLY"),
    start
  }
  const exchange: Runner["exchange"] = ({ name }, input) => {
    names.push(name)
    input()
    return { send: () => Promise.resolve(), receive: () => undefined }
  }
  const used: Pick<Runner, "evaluate" | "exchange" | "learn" | "serverMillis"> = {
    evaluate: (_, encode, receive) => ({ send: () => Promise.resolve(encode()), receive }),
    exchange,
    learn: () => {},
    serverMillis: () => 0
  }
  // SAFETY: the outbox uses no other members here.
  const [runner, ownLink] = [used as Runner, link as Link]
  const waits: Array<keyof Outbox.Soon> = []
  const waitFor = (name: keyof Outbox.Soon) => (run: () => void) => {
    waits.push(name)
    setImmediate(run)
  }
  const soon = { next: waitFor("next"), afterTurn: waitFor("afterTurn") }
  const outbox = new Outbox.Outbox({ link: ownLink, runner, head: ["inbox"], script, soon, needsOneSlot })
  return { calls, failures, names, runner, outbox, waits }
}

const formOf = <A>(usual: A, key = "key"): Outbox.Form<A> => ({
  keys: () => [key],
  write: () => {},
  readUsual: () => Effect.succeed(usual)
})

const nextTurn = Effect.promise(() => new Promise(setImmediate))

/** Releases two locks in one call. */
const releaseTwo = Effect.gen(function*() {
  const { calls, outbox, runner } = makeOutbox(Outbox.run)
  const leave = (token: string) =>
    Effect.exit(Outbox.send({ outbox, runner }, Lua.leave, {
      input: () => leaveOf(token),
      read: ([, replies]) => Effect.succeed(replies)
    }, formOf([holder])))
  const fiber = yield* Effect.forkChild(Effect.all([leave("a"), leave("b")], { concurrency: 2 }))
  while (calls.length === 0) yield* nextTurn
  return { calls, exits: Fiber.join(fiber) }
})

const holder: Lua.Holder = { _tag: "Holder" }

it.effect("R40, R51: What a replica answered does not count once the requests went to the next server", () =>
  Effect.gen(function*() {
    const { calls, exits } = yield* releaseTwo
    const [answer = assert.fail("Nothing was sent")] = calls
    assert.isFalse(answer([0, "READONLY You can't write against a read only replica."]))
    assert.isTrue(answer([1, 1]))
    const [a, b] = yield* exits
    assert.deepStrictEqual([a, b].map((exit) => exit._tag === "Success" && exit.value), [[holder], [holder]])
    assert.lengthOf(calls, 1)
  }))

it.effect("R8: The error of one request of several names its line in a Lua file", () =>
  Effect.gen(function*() {
    const { calls, exits } = yield* releaseTwo
    const last = Lua.run.lua.split("\n").length
    assert.isTrue(calls[0]?.([`ERR it broke script: abc, on @user_script:${last}.`, 1]))
    const [failed, left] = yield* exits
    const error: BackendError = yield* Effect.flip(failed)
    assert.match(String(error.cause), /it broke, at (run|answer)\.lua:\d+/)
    assert.strictEqual(left._tag, "Success")
  }))

it.effect("R37, R51: The end of a flight is sent before the joins that follow it, though only they wait for a connection", () =>
  Effect.gen(function*() {
    const { names, outbox } = makeOutbox(Outbox.runFlights)
    const flight = ["state", "followers", "marks", "outcomes"] as const
    const terms = { flight, notAfter: 1, keepMillis: 0 }
    const [finished, joined] = [{ ...terms, retentionMillis: 1, payload: "" }, { ...terms, ttlMillis: 1, inbox: "" }]
    const ignore = { read: () => Effect.void }
    const join = (token: string) =>
      outbox.start(Lua.join, formOf(undefined), {
        ...ignore,
        input: () => ({ ...joined, token, gaveUp: "old", metadata: "" })
      }, () => {})
    outbox.start(Lua.finish, formOf(undefined), {
      ...ignore,
      patient: false,
      input: () => ({ ...finished, token: "old" })
    }, () => {})
    join("a")
    join("b")
    while (names.length < 2) yield* nextTurn
    assert.deepStrictEqual(names, ["finish", "runFlights"])
  }))

it.effect("R47, R51: Requests stay in order when the server refuses a call with keys of several slots", () =>
  Effect.gen(function*() {
    const { failures, names, outbox } = makeOutbox(Outbox.run)
    const sent: Array<string> = []
    const leave = (token: string) =>
      outbox.start(Lua.leave, formOf(undefined, token), {
        input: () => {
          sent.push(token)
          return leaveOf(token)
        },
        read: () => Effect.void
      }, () => {})
    leave("a")
    leave("b")
    while (names.length === 0) yield* nextTurn
    leave("c")
    const cause = new Error("CROSSSLOT Keys in request don't hash to the same slot")
    failures[0]?.({ reason: "Refused", outcome: "NotApplied", cause })
    leave("d")
    outbox.flush()
    assert.deepStrictEqual(sent, ["a", "b", "c", "d"])
  }))

it("R51: On a cluster, requests with the same hash tag share a call and stay in order", () => {
  const { calls, names, outbox } = makeOutbox(Outbox.run, true)
  const answered: Array<string> = []
  for (const key of ["{a}1", "{b}1", "{c}1", "{a}2", "{c}2", "{a}3"]) {
    const call = { input: () => leaveOf(key), read: () => Effect.void }
    outbox.start(Lua.leave, formOf(undefined, key), call, () => answered.push(key))
  }
  outbox.flush()
  assert.deepStrictEqual(names, ["run", "leave", "run"])
  calls[0]?.(now)
  calls[2]?.(now)
  assert.deepStrictEqual(answered, ["{a}1", "{a}2", "{a}3", "{c}1", "{c}2"])
})

/** Starts requests for these numbers of locks. Returns the scripts that are sent for them. */
const scriptsFor = ({ names, outbox }: ReturnType<typeof makeOutbox>, sizes: ReadonlyArray<number>) => {
  for (const size of sizes) {
    const call = { input: () => leaveOf("a"), read: () => Effect.void }
    outbox.start(Lua.leave, { ...formOf(undefined), size }, call, () => {})
  }
  outbox.flush()
  return names.splice(0)
}

it("R22, R51: A request counts once for each of its locks", () => {
  assert.deepStrictEqual(scriptsFor(makeOutbox(Outbox.run), [4, 3, 1]), ["run"])
  assert.deepStrictEqual(scriptsFor(makeOutbox(Outbox.run), [4, 3, 2, 2]), ["run", "run"])
  assert.deepStrictEqual(scriptsFor(makeOutbox(Outbox.run), [1, 1, 64, 1, 1]), ["run", "leave", "run"])
})

it("R51: On a cluster, a request for several locks is a command of its own, in its place", () => {
  assert.deepStrictEqual(scriptsFor(makeOutbox(Outbox.run, true), [1, 1, 2, 1, 1]), ["run", "leave", "run"])
})

it.effect("R47: A request that was given up before it starts is not sent", () =>
  Effect.gen(function*() {
    const { names, outbox, runner } = makeOutbox(Outbox.run)
    const call = { isWanted: () => false, input: () => leaveOf("a"), read: () => Effect.void }
    for (const way of [{ outbox, runner }, { runner }]) {
      assert.strictEqual((yield* Effect.flip(Outbox.send(way, Lua.leave, call))).outcome, "NotApplied")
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

it("R51: A few requests use their own scripts after contention, until a single one finds its lock free", () => {
  const { calls, names, outbox } = makeOutbox(Outbox.run)
  const send = (count: number): ReadonlyArray<string> => {
    for (let i = 0; i < count; i++) {
      outbox.start(Lua.leave, formOf(undefined), { input: () => leaveOf("a"), read: () => Effect.void }, () => {})
    }
    outbox.flush()
    return names.splice(0)
  }
  for (let round = 0; round < 2; round++) {
    assert.deepStrictEqual(send(2), ["run"])
    calls.at(-1)?.([1, ["1700000000000", [["Waiter"]]]])
    assert.deepStrictEqual(send(3), ["leave", "leave", "leave"])
    assert.deepStrictEqual(send(4), ["run"])
    // The three requests count twice, because the first one was sent at once.
    for (let i = 0; i < 30; i++) assert.deepStrictEqual(send(1), ["leave"])
    assert.deepStrictEqual(send(1), ["run"])
    calls.at(-1)?.(now)
    assert.deepStrictEqual(send(1), ["run"])
  }
})

/** Starts releases, and returns how many calls they have caused. Nothing is left to the end of the turn. */
const callsFor = ({ names, outbox }: ReturnType<typeof makeOutbox>, count: number): number => {
  for (let i = 0; i < count; i++) {
    outbox.start(Lua.leave, formOf(undefined), { input: () => leaveOf("a"), read: () => Effect.void }, () => {})
  }
  return names.splice(0).length
}

it("R51: After an answer, the next call is sent as soon as it has half as many requests as were under way", () => {
  const made = makeOutbox(Outbox.run)
  assert.strictEqual(callsFor(made, 16), 2)
  for (let answered = 0; answered < 4; answered++) {
    made.calls[answered]?.(now)
    assert.strictEqual(callsFor(made, 7), 0)
    assert.strictEqual(callsFor(made, 1), 1)
  }
  // Both answers arrive before the first caller continues.
  for (const answer of made.calls.slice(4)) answer(now)
  assert.strictEqual(callsFor(made, 7), 0)
  assert.strictEqual(callsFor(made, 1), 1)
})

it("R22, R51: A call has up to 32 joins after a call that found only leaders of other processes", () => {
  const { calls, names, outbox } = makeOutbox(Outbox.runFlights)
  const terms = { notAfter: 1, keepMillis: 0, ttlMillis: 1, inbox: "", token: "a", gaveUp: "", metadata: "" }
  const input = (): Lua.JoinInput => ({ flight: ["state", "followers", "marks", "outcomes"], ...terms })
  const join = (count: number): number => {
    for (let i = 0; i < count; i++) {
      outbox.start(Lua.join, formOf(undefined), { input, read: () => Effect.void }, () => {})
    }
    outbox.flush()
    return names.splice(0).length
  }
  const follows = ["1700000000000", "Follows", 1, 1]
  // The first join does not wait for others, and neither does the first one after an answer.
  assert.strictEqual(join(3), 2)
  calls[1]?.([follows, follows])
  assert.strictEqual(join(1 + 64), 3)
})

it.effect("R51: Under contention, the first request after an answer is sent before the current code has ended", () =>
  Effect.gen(function*() {
    const made = makeOutbox(Outbox.run)
    assert.strictEqual(callsFor(made, 2), 0)
    made.outbox.flush()
    made.names.length = 0
    made.calls[0]?.([1, ["1700000000000", [["Waiter"]]]])
    yield* nextTurn
    assert.strictEqual(callsFor(made, 1), 1)
    assert.strictEqual(callsFor(made, 1), 0)
  }))

it.effect("R51: Only a request that follows an unanswered call waits for the end of the turn", () =>
  Effect.gen(function*() {
    const made = makeOutbox(Outbox.run)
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
    made.failures[1]?.(Failures.layerClosed)
    assert.deepStrictEqual(yield* waitsOf(2), ["next"])
  }))
