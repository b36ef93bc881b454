/** How the outbox sends requests and delivers their answers, on a fake server. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { BackendError } from "../../src/DlockError.js"
import type { BatchKind } from "../../src/internal/redis/batch.js"
import { Batch, readBatchReply, run, runFlights } from "../../src/internal/redis/batch.js"
import * as Failures from "../../src/internal/redis/connection/failure.js"
import type { Callbacks, CallOptions, Exchange, Link } from "../../src/internal/redis/connection/link.js"
import type { Client } from "../../src/internal/redis/driver/clients.js"
import * as Lua from "../../src/internal/redis/lua/generated.js"
import * as Outbox from "../../src/internal/redis/outbox.js"
import type { BatchEncoding, Request } from "../../src/internal/redis/request.js"
import type { Runner } from "../../src/internal/redis/runner.js"
import type { ReplyOf } from "../../src/internal/redis/script.js"
import { send } from "../../src/internal/redis/send.js"
import { plainRelease } from "../support/leaving.js"

const now = "1700000000000000"

const leaveOf = (token: string): Lua.LeaveInput => ({
  locks: [[`lock:${token}`, `order:${token}`]],
  inbox: "inbox",
  items: [{ lock: 0, token, ...plainRelease }]
})

/**
 * An outbox, and what it sends: the names of the scripts, and a function for each call. The function plays the server.
 */
const makeOutbox = (kind: BatchKind, { needsOneSlot = false, writesLate = false } = {}) => {
  const script = kind === "locks" ? run : runFlights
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
  const outbox = new Outbox.Outbox({
    kind,
    link: ownLink,
    runner,
    head: ["inbox"],
    script,
    soon,
    needsOneSlot,
    writesLate
  })
  return { calls, failures, learned, link, names, options, runner, outbox, waits }
}

const encodingOf = (key = "key"): BatchEncoding<unknown> => ({
  keys: [key],
  size: 1,
  write: () => {},
  readSuccess: () => Effect.succeed("Left")
})

type Release = Request<Lua.LeaveInput, ReplyOf<typeof Lua.leave>, unknown>

const releaseOf = (token = "a", changes: Partial<Release> = {}): Release => ({
  script: Lua.leave,
  waitsForConnection: true,
  isWanted: () => true,
  input: () => leaveOf(token),
  read: () => Effect.succeed("Read"),
  batchEncoding: encodingOf(token),
  ...changes
})

const ignore = (): void => {}

const nextTurn = Effect.promise(() => new Promise(setImmediate))

/** Releases two locks in one call. */
const releaseTwo = Effect.gen(function*() {
  const { calls, outbox, runner } = makeOutbox("locks")
  const leave = (token: string) => Effect.exit(send({ outbox, runner }, releaseOf(token)))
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

it.effect("R37, R51: The end of a flight is sent before the joins that follow it, though only they wait for a connection", () =>
  Effect.gen(function*() {
    const { names, outbox } = makeOutbox("flights")
    const flight = ["state", "followers", "marks", "outcomes"] as const
    const terms = {
      flight,
      notAfter: 1,
      keepMillis: 0,
      staleMillis: 0,
      acceptsFailure: false,
      isFailure: false,
      endsCache: false
    }
    const [finished, joined] = [{ ...terms, retentionMillis: 1, payload: "" }, { ...terms, ttlMillis: 1, inbox: "" }]
    const common = { isWanted: () => true, read: () => Effect.void, batchEncoding: encodingOf() }
    const join = (token: string) => {
      const input = () => ({ ...joined, token, replaces: "old", rejects: "", metadata: "" })
      outbox.add({ ...common, script: Lua.join, waitsForConnection: true, input }, ignore)
    }
    outbox.add({
      ...common,
      script: Lua.finish,
      waitsForConnection: false,
      input: () => ({ ...finished, token: "old", endedAt: 0 })
    }, ignore)
    join("a")
    join("b")
    while (names.length < 2) yield* nextTurn
    assert.deepStrictEqual(names, ["finish", "runFlights"])
  }))

it.effect("R47, R51: Requests stay in order when the server refuses a call with keys of several slots", () =>
  Effect.gen(function*() {
    const { failures, names, outbox } = makeOutbox("locks")
    const sent: Array<string> = []
    const leave = (token: string) =>
      outbox.add(
        releaseOf(token, {
          input: () => {
            sent.push(token)
            return leaveOf(token)
          }
        }),
        ignore
      )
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
  const { calls, names, outbox } = makeOutbox("locks", { needsOneSlot: true })
  const answered: Array<string> = []
  for (const key of ["{a}1", "{b}1", "{c}1", "{a}2", "{c}2", "{a}3"]) {
    outbox.add(releaseOf(key), () => answered.push(key))
  }
  outbox.flush()
  assert.deepStrictEqual(names, ["run", "leave", "run"])
  calls[0]?.(now)
  calls[2]?.(now)
  assert.deepStrictEqual(answered, ["{a}1", "{a}2", "{a}3", "{c}1", "{c}2"])
})

/** Starts requests for these numbers of locks. Returns the scripts that are sent for them. */
const scriptsFor = ({ names, outbox }: ReturnType<typeof makeOutbox>, sizes: ReadonlyArray<number>) => {
  for (const size of sizes) outbox.add(releaseOf("a", { batchEncoding: { ...encodingOf(), size } }), ignore)
  outbox.flush()
  return names.splice(0)
}

it("R22, R51: A request counts once for each of its locks", () => {
  assert.deepStrictEqual(scriptsFor(makeOutbox("locks"), [4, 3, 1]), ["run"])
  assert.deepStrictEqual(scriptsFor(makeOutbox("locks"), [4, 3, 2, 2]), ["run", "run"])
  assert.deepStrictEqual(scriptsFor(makeOutbox("locks"), [1, 1, 64, 1, 1]), ["run", "leave", "run"])
})

it("R51: On a cluster, a request for several locks is a command of its own, in its place", () => {
  assert.deepStrictEqual(scriptsFor(makeOutbox("locks", { needsOneSlot: true }), [1, 1, 2, 1, 1]), [
    "run",
    "leave",
    "run"
  ])
})

it.effect("R47: A request that was given up before it starts is not sent", () =>
  Effect.gen(function*() {
    const { names, outbox, runner } = makeOutbox("locks")
    const request = releaseOf("a", { isWanted: () => false })
    for (const sender of [{ outbox, runner }, { runner }]) {
      assert.strictEqual((yield* Effect.flip(send(sender, request))).outcome, "NotApplied")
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
const callsFor = ({ names, outbox }: ReturnType<typeof makeOutbox>, count: number): number => {
  for (let i = 0; i < count; i++) outbox.add(releaseOf(), ignore)
  return names.splice(0).length
}

it.effect.each([true, false])(
  "R51: An answer waits for the end of the turn only while the client has not written a call (writes late: %s)",
  (writesLate) =>
    Effect.gen(function*() {
      const made = makeOutbox("locks", { writesLate })
      let answered = 0
      for (let i = 0; i < 16; i++) made.outbox.add(releaseOf(), () => answered++)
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
    const made = makeOutbox("locks")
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
  const batch = new Batch(["inbox"], 0)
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
  const made = makeOutbox("locks")
  const [givenUp, sent] = [new Set<string>(), new Array<string>()]
  const outcomes: Record<string, unknown> = {}
  for (const token of tokens) {
    made.outbox.add(
      releaseOf(token, {
        batchEncoding: { ...encodingOf(), write: () => sent.push(token) },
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
  const made = makeOutbox("locks")
  assert.strictEqual(callsFor(made, 2), 0)
  for (const flush of made.link.beforeSend) flush()
  assert.deepStrictEqual(made.names, ["run"])
})

it("R51: Requests that wait for a connection do not share a call with those that do not", () => {
  const { options, outbox } = makeOutbox("locks")
  for (const waitsForConnection of [true, true, false, false, true, true]) {
    outbox.add(releaseOf("a", { waitsForConnection }), ignore)
  }
  outbox.flush()
  assert.deepStrictEqual(options.map(({ waitsForConnection }) => waitsForConnection), [true, false, true])
})

it.effect.each(["write", "readSuccess", "read"] as const)(
  "A defect in `%s` of one request fails that request alone",
  (broken) =>
    Effect.gen(function*() {
      const { calls, outbox, runner } = makeOutbox("locks")
      const defect = new Error("a bug")
      const fail = () => {
        throw defect
      }
      const sound = send({ outbox, runner }, releaseOf())
      const batchEncoding = { ...encodingOf(), [broken]: fail }
      const faulty = send({ outbox, runner }, releaseOf("a", { read: fail, batchEncoding }))
      const all = Effect.forEach([faulty, sound], (request) => Effect.exit(request), { concurrency: 2 })
      const fiber = yield* Effect.forkChild(all)
      while (calls.length === 0) yield* nextTurn
      calls[0]?.({ write: [1], readSuccess: [1, 1], read: [[0, [["Holder"]]], 1] }[broken])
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
    const made = makeOutbox("locks")
    scriptsFor(made, [1, 1])
    made.calls[0]?.(reply)
    scriptsFor(made, [1])
    const request = releaseOf("a", { batchEncoding: { ...encodingOf(), isSlow } })
    for (let i = 0; i < 64; i++) made.outbox.add(request, ignore)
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
