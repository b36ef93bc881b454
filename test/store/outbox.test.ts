/** The answers to requests that were sent together, from a server that is played. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { BackendError } from "../../src/DlockError.js"
import * as Failures from "../../src/internal/redis/connection/failure.js"
import type { Callbacks, CallOptions, Exchange, Link } from "../../src/internal/redis/connection/link.js"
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
 * An outbox, and what it sends: the names of the scripts, and a function for each call. The function plays the server.
 */
const makeOutbox = (script: Script<Outbox.Batch, unknown>, { needsOneSlot = false, writesLate = false } = {}) => {
  const names: Array<string> = []
  const calls: Array<(answers: ReadonlyArray<unknown> | string | number) => void> = []
  const failures: Array<Callbacks<never>["onFailure"]> = []
  const options: Array<CallOptions> = []
  /** The server's times that the outbox has reported. */
  const learned: Array<number> = []
  // SAFETY: the exchanges of this test do not use it.
  const client = {} as Client
  const start = <Reply, Answer>(
    make: () => Exchange<Reply, Answer>,
    { onAnswer, onFailure, ...rest }: CallOptions & Callbacks<Answer>
  ): void => {
    failures.push(onFailure)
    options.push(rest)
    const before = names.length
    const exchange = make()
    if (names.length === before) names.push(script.name)
    calls.push((answers) => {
      void exchange.send(client)
      const reply = Array.isArray(answers) ? JSON.stringify([1_700_000_000_000, now, answers]) : answers
      // SAFETY: the outbox reads any reply.
      onAnswer(exchange.receive(reply as Reply, 0))
    })
  }
  const link: Pick<Link, "beforeSend" | "start"> = { beforeSend: [], start }
  const exchange: Runner["exchange"] = ({ name }, input) => {
    names.push(name)
    input()
    return { send: () => Promise.resolve(), receive: () => Effect.never }
  }
  const used: Pick<Runner, "evaluate" | "exchange" | "learn" | "serverMillis"> = {
    evaluate: (_, encode, receive) => ({ send: () => Promise.resolve(encode()), receive }),
    exchange,
    learn: (serverMillis) => void learned.push(serverMillis),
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
  const outbox = new Outbox.Outbox({ link: ownLink, runner, head: ["inbox"], script, soon, needsOneSlot, writesLate })
  return { calls, failures, learned, link, names, options, runner, outbox, waits }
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
      waitsForConnection: false,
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
  const { calls, names, outbox } = makeOutbox(Outbox.run, { needsOneSlot: true })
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
  assert.deepStrictEqual(scriptsFor(makeOutbox(Outbox.run, { needsOneSlot: true }), [1, 1, 2, 1, 1]), [
    "run",
    "leave",
    "run"
  ])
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
    calls.pop()?.([1, ["1700000000000", [["Waiter"]]]])
    assert.deepStrictEqual(send(3), ["leave", "leave", "leave"])
    assert.deepStrictEqual(send(4), ["run"])
    // The three requests count twice, because the first one was sent at once.
    for (let i = 0; i < 30; i++) assert.deepStrictEqual(send(1), ["leave"])
    assert.deepStrictEqual(send(1), ["run"])
    calls.pop()?.(now)
    assert.deepStrictEqual(send(1), ["run"])
    for (const answer of calls.splice(0)) answer(now)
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

it.effect.each([true, false])(
  "R51: An answer waits for the end of the turn only while the client has not written a call (writes late: %s)",
  (writesLate) =>
    Effect.gen(function*() {
      const made = makeOutbox(Outbox.run, { writesLate })
      let answered = 0
      const call = { input: () => leaveOf("a"), read: () => Effect.void }
      for (let i = 0; i < 16; i++) made.outbox.start(Lua.leave, formOf(undefined), call, () => answered++)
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

it("R51: Requests share calls again when many are under way alone", () => {
  const { calls, names, outbox } = makeOutbox(Outbox.runFlights)
  const input = () => ({ flight: ["state", "followers", "marks", "outcomes"], token: "a", buriedUntil: 0 } as const)
  const start = (form?: Outbox.Form<void>) =>
    outbox.start(Lua.leaveFlight, form, { input, read: () => Effect.void }, () => {})
  for (let i = 0; i < 16; i++) start()
  assert.lengthOf(names.splice(0), 16)
  for (const answer of calls.slice(0, 8)) {
    answer(now)
    start(formOf(undefined))
  }
  outbox.flush()
  assert.deepStrictEqual(names, ["runFlights"])
})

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

it("R51: Requests share a group if they have the same name and terms, and tokens of the same length", () => {
  const batch = new Outbox.Batch(["inbox"], 0)
  const requests = [["leave", "a", 0], ["leave", "b", 0], ["leave", "c", 1], ["leave", "dd", 1], [
    "other",
    "ee",
    1
  ]] as const
  for (const [name, token, time] of requests) batch.add(name, [token], token, [time])
  assert.strictEqual(batch.args.join(" "), "inbox leave 2 ab 0 leave 1 c 1 leave 1 dd 1 other 1 ee 1")
  assert.deepStrictEqual(batch.keys, ["a", "b", "c", "dd", "ee"])
})

/** Sends a call with a release for each token. `sent` lists every sending of a token, shared or alone. */
const releaseAll = (tokens: ReadonlyArray<string>) => {
  const made = makeOutbox(Outbox.run)
  const [givenUp, sent] = [new Set<string>(), new Array<string>()]
  const outcomes: Record<string, string> = {}
  for (const token of tokens) {
    made.outbox.start(Lua.leave, { ...formOf("Left"), write: () => sent.push(token) }, {
      isWanted: () => !givenUp.has(token),
      input: () => {
        sent.push(token)
        return leaveOf(token)
      },
      read: () => Effect.succeed("Read")
    }, (answer) => {
      outcomes[token] = Effect.runSync(Effect.catch(answer, ({ outcome }) => Effect.succeed(outcome)))
    })
  }
  made.outbox.flush()
  return { ...made, givenUp, outcomes, sent }
}

it("R47: A call that has waited for a connection leaves out the requests that were given up meanwhile", async () => {
  const { calls, givenUp, options, outcomes, sent } = releaseAll(["a", "b", "c"])
  givenUp.add("a").add("c")
  assert.isTrue(options[0]?.isWanted?.())
  calls[0]?.(now)
  assert.deepStrictEqual([sent, outcomes], [["b"], { b: "Left" }])
  await Effect.runPromise(nextTurn)
  assert.deepStrictEqual(outcomes, { a: "NotApplied", b: "Left", c: "NotApplied" })
})

it("R8, R47: If Redis refuses a whole call, each request that is still wanted is sent alone", () => {
  const { failures, givenUp, names, outcomes, sent } = releaseAll(["a", "b", "c"])
  givenUp.add("b")
  failures[0]?.({ reason: "Refused", outcome: "NotApplied", cause: new Error("NOPERM No permissions to access a key") })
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
  const { failures, names, outcomes } = releaseAll(["a", "b"])
  failures[0]?.({ reason, outcome, cause: new Error(words) })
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
  for (const [reply, times] of [[now, [1.7e12]], [[1, 1], [1.7e12]], ["OK", []]] as const) {
    const { calls, learned } = releaseAll(["a", "b"])
    calls[0]?.(reply)
    assert.deepStrictEqual(learned, [...times])
  }
})

it("R51: The collected requests are sent before any other command", () => {
  const made = makeOutbox(Outbox.run)
  assert.strictEqual(callsFor(made, 2), 0)
  for (const flush of made.link.beforeSend) flush()
  assert.deepStrictEqual(made.names, ["run"])
})

it("R51: Requests that wait for a connection do not share a call with those that do not", () => {
  const { options, outbox } = makeOutbox(Outbox.run)
  for (const waitsForConnection of [true, true, false, false, true, true]) {
    outbox.start(
      Lua.leave,
      formOf(undefined),
      { waitsForConnection, input: () => leaveOf("a"), read: () => Effect.void },
      () => {}
    )
  }
  outbox.flush()
  assert.deepStrictEqual(options.map(({ waitsForConnection }) => waitsForConnection), [true, false, true])
})

it("R22: A call has up to 32 requests, but 8 after contention, or if the requests have that limit", () => {
  const made = makeOutbox(Outbox.run)
  const callsAfter = (reply: ReadonlyArray<unknown> | string, form = formOf(undefined)): number => {
    scriptsFor(made, [1, 1, 1, 1])
    made.calls.at(-1)?.(reply)
    // The first call after an answer can be smaller.
    scriptsFor(made, [1])
    for (let i = 0; i < 64; i++) {
      made.outbox.start(Lua.leave, form, { input: () => leaveOf("a"), read: () => Effect.void }, () => {})
    }
    return made.names.splice(0).length
  }
  assert.strictEqual(callsAfter(now), 2)
  assert.strictEqual(callsAfter(now, { ...formOf(undefined), max: 8 }), 8)
  assert.strictEqual(callsAfter([1, 1, 1, ["1700000000000", [["Waiter"]]]]), 8)
})

it.effect.each(["write", "readUsual", "read"] as const)(
  "A defect in `%s` of one request fails that request alone",
  (broken) =>
    Effect.gen(function*() {
      const { calls, outbox, runner } = makeOutbox(Outbox.run)
      const defect = new Error("a bug")
      const fail = () => {
        throw defect
      }
      const call = { input: () => leaveOf("a"), read: () => Effect.succeed("read") }
      const sound = Outbox.send({ outbox, runner }, Lua.leave, call, formOf("usual"))
      const faulty = Outbox.send({ outbox, runner }, Lua.leave, { ...call, read: fail }, {
        ...formOf("usual"),
        [broken]: fail
      })
      const all = Effect.forEach([faulty, sound], (request) => Effect.exit(request), { concurrency: 2 })
      const fiber = yield* Effect.forkChild(all)
      while (calls.length === 0) yield* nextTurn
      calls[0]?.({ write: [1], readUsual: [1, 1], read: [[0, [["Holder"]]], 1] }[broken])
      const [died, left] = yield* Fiber.join(fiber)
      assert(died?._tag === "Failure")
      assert.strictEqual(Cause.squash(died.cause), defect)
      assert.strictEqual(yield* left!, "usual")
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
