/** G113: each way to lose a lock, as each kind of holder reports it. A report has all of its causes, and no other. */
import * as TestEdition from "#test-edition"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { Dlock, Singleton } from "../../../src/index.js"
import * as Memory from "../../../src/internal/memory/memoryStore.js"
import * as Assembly from "../../../src/internal/service.js"
import type { Timeline } from "../../simulation/timeline.js"
import { blocker } from "../../support/blocker.js"
import { plainCron } from "../../support/plainCron.js"
import { test } from "../../support/virtualProcesses.js"
import { wrapStore } from "../../support/wrapStore.js"

const words = {
  pause: /paused, or its event loop was blocked, for at least \d+ ms/,
  refusal:
    /The last renewal failed: NOPERM no access to secret\. |The last renewal failed: NOPERM no access to secret$/,
  renewOff: /`renew` is off/,
  unknown: /Usual causes are .*deleted keys/
}

const causesIn = (text: string) => Object.entries(words).flatMap(([name, pattern]) => pattern.test(text) ? [name] : [])

const refused = new Dlock.BackendError({
  ...{ operation: "refresh", reason: "Refused", outcome: "NotApplied" } as const,
  cause: new Error("NOPERM no access to secret.\nsecond line")
})

/** A process whose leases last 10 seconds, and are renewed after 3.3. */
const setup = (timeline: Timeline) =>
  Effect.gen(function*() {
    const server = yield* Memory.makeServer()
    const lines: Array<string> = []
    const logged = TestEdition.loggedTo(({ message }) => lines.push(String(message)))
    let link: Parameters<typeof wrapStore>[1] = (command) => command
    const store = wrapStore(yield* server.connect("host"), (command) => Effect.suspend(() => link(command)))
    const dlock = yield* logged(Assembly.make(store, { metadata: "web-1" }, undefined, () => Effect.void))
    const set = (next: typeof link) => Effect.sync(() => link = next)
    const empty = yield* Memory.makeServer()
    const forgetful = yield* empty.connect("host")
    return {
      dlock,
      logged,
      lines,
      block: blocker(timeline),
      refuse: set(() => Effect.fail(refused)),
      /** Redis runs each command immediately, and its reply takes that long. */
      delay: (seconds: number) => set((command) => Effect.tap(command, () => Effect.sleep(seconds * 1_000))),
      heal: set((command) => command),
      changeServer: Effect.sync(() => {
        for (const inboxes of [server.inboxes, server.flightInboxes]) inboxes.get("host")!({ _tag: "ServerChanged" })
      }),
      loseData: Effect.sync(() => {
        Object.assign(store, { refresh: forgetful.refresh })
        Object.assign(store.flights, { refresh: forgetful.flights.refresh })
      })
    }
  })

type Setup = Effect.Success<ReturnType<typeof setup>>

const inTurn = (...steps: ReadonlyArray<Effect.Effect<unknown>>) => Effect.all(steps, { discard: true })

const faults: ReadonlyArray<readonly [string, (setup: Setup) => Effect.Effect<unknown>, ReadonlyArray<string>]> = [
  ["a blocked event loop", ({ block }) => block(12), ["pause"]],
  ["a block during a renewal", ({ block, delay }) => inTurn(delay(1), Effect.sleep(3_500), block(9)), ["pause"]],
  [
    "a block that leaves too little time for the renewal",
    ({ block, delay }) => inTurn(delay(1), block(9.5)),
    ["pause"]
  ],
  ["refused renewals", ({ refuse }) => refuse, ["refusal"]],
  [
    "refused renewals and a block",
    ({ block, refuse }) => inTurn(refuse, Effect.sleep(9_000), block(3)),
    ["pause", "refusal"]
  ],
  ["refused renewals and a short step", ({ block, refuse }) => inTurn(refuse, Effect.sleep(9_500), block(0.6)), [
    "refusal"
  ]],
  ["a silent Redis", ({ delay }) => delay(9), []],
  ["a slow Redis, whose renewals are each due on arrival", ({ delay }) => delay(6), []],
  [
    "a change of the server during a renewal",
    ({ changeServer, delay }) => inTurn(delay(9), Effect.sleep(6_000), changeServer),
    []
  ],
  ["lost data", ({ loseData }) => loseData, ["unknown"]]
]

type Holder = (setup: Setup, job: Effect.Effect<unknown>) => Effect.Effect<unknown, unknown, Scope.Scope | Dlock.Dlock>

const holders: ReadonlyArray<readonly [string, string, Holder]> = [
  [
    "`withLock`",
    `The lock on "k" was lost`,
    ({ dlock, lines }, job) => Effect.map(Effect.flip(dlock.withLock(job, "k")), ({ message }) => lines.push(message))
  ],
  [
    "a scoped lock",
    `The lock on "k" was lost`,
    ({ dlock, lines }, job) =>
      Effect.map(Effect.flip(Effect.scoped(Effect.andThen(dlock.lock("k"), job))), ({ message }) => lines.push(message))
  ],
  [
    "a scope that stays open",
    "but its scope is still open",
    ({ dlock }, job) =>
      Effect.scoped(Effect.andThen(Effect.forkScoped(Effect.andThen(dlock.lock("k"), job)), Effect.never))
  ],
  ["a leader", "A lock was lost by a singleton", ({ dlock }, job) => dlock.singleton("k", job)],
  [
    "a cron job",
    "its lock was lost",
    (_, job) => Effect.andThen(Layer.build(Singleton.cron("k", "*/5 * * * * *", job, plainCron)), Effect.never)
  ],
  ["a shared job", "lost its lease", ({ dlock }, job) => dlock.fanout("k", job)]
]

/** Runs the holder for a minute, with the fault in its first job, and returns the first line with these words. */
const reportOf = (world: Setup, hold: Holder, fault: Effect.Effect<unknown>, line: string) =>
  Effect.gen(function*() {
    const job = Effect.andThen(yield* Effect.cached(Effect.uninterruptible(fault)), Effect.never)
    yield* hold(world, job).pipe(Effect.provideService(Dlock.Dlock, world.dlock), world.logged, Effect.forkScoped)
    yield* Effect.andThen(Effect.sleep("1 minute"), world.heal)
    return world.lines.find((text) => text.includes(line)) ?? assert.fail(`No such line: ${world.lines.join("\n")}`)
  })

for (const [holder, line, hold] of holders) {
  for (const [name, fault, causes] of faults) {
    test(
      `G113: After ${name}, ${holder} names ${causes.join(" and ") || "no cause"}`,
      (_, timeline) =>
        Effect.gen(function*() {
          const world = yield* setup(timeline)
          const report = yield* reportOf(world, hold, fault(world), line)
          assert.deepStrictEqual(causesIn(report), causes, report)
          assert.notInclude(report, "\n")
          if (!causes.includes("unknown")) assert.include(report, "`ttl` is 10s")
          if (!causes.includes("pause")) assert.notInclude(report, "event loop")
        })
    )
  }
}

test(
  "G113: The pause is how late the renewal was, which the block has lasted at least",
  (_, timeline) =>
    Effect.gen(function*() {
      const { block, dlock } = yield* setup(timeline)
      const { message } = yield* Effect.flip(dlock.withLock(block(12), "k"))
      assert.include(
        message,
        "its lease expired. `ttl` is 10s. The holder was paused, or its event loop was blocked, for at least 8666 ms."
      )
    })
)

test(
  "G113: A grant that has arrived just before its deadline is not taken for a pause",
  (_, timeline) =>
    Effect.gen(function*() {
      const { delay, dlock } = yield* setup(timeline)
      const { message } = yield* Effect.andThen(delay(9), Effect.flip(dlock.withLock(Effect.never, "k")))
      assert.deepStrictEqual([message.includes("was lost"), causesIn(message)], [true, []])
    })
)

for (const [options, causes] of [[{ renew: false }, ["renewOff"]], [{ maxHold: 1_000 }, []]] as const) {
  test(
    `G113: A block is not blamed for the end of a lock with ${JSON.stringify(options)}`,
    (_, timeline) =>
      Effect.gen(function*() {
        const { block, dlock } = yield* setup(timeline)
        const { message } = yield* Effect.flip(dlock.withLock(block(12), "k", options))
        assert.deepStrictEqual([message.includes("was lost"), causesIn(message)], [true, [...causes]])
      })
  )
}

test(
  "G113: A scheduled job that always outlasts its lease names its `ttl` in every report",
  (_, timeline) =>
    Effect.gen(function*() {
      const { block, dlock, lines, logged } = yield* setup(timeline)
      const job = Effect.uninterruptible(Effect.andThen(block(0.1), Effect.sleep("1 second")))
      const { message } = yield* logged(Effect.flip(dlock.singleton("k", job, { ttl: 30, wait: 0 })))
      assert.include(message, "in a row")
      assert.include(lines.join(), "is still running")
      for (const report of [message, ...lines]) assert.include(report, "`ttl` is 30ms")
    })
)

test("G113: A shared job that ends right after its block names it too", (_, timeline) =>
  Effect.gen(function*() {
    const { block, dlock, lines } = yield* setup(timeline)
    yield* dlock.fanout("k", yield* Effect.cached(block(25)))
    assert.deepStrictEqual(lines.map(causesIn), [["pause"]])
  }))

for (
  const [name, fault] of Object.entries({
    "a silent Redis": ({ delay }: Setup) => delay(9),
    "a block that ends just after the deadline": ({ block, delay }: Setup) =>
      // The reply arrives during the block. As in Node, the timer of the deadline runs before it is read.
      inTurn(delay(6.8), Effect.sleep(3_500), block(6.8))
  })
) {
  test(
    `G113: A shared job blames nobody for a missing reply after ${name}, because the two look alike`,
    (_, timeline) =>
      Effect.gen(function*() {
        const world = yield* setup(timeline)
        const report = yield* reportOf(
          world,
          ({ dlock }, job) => dlock.fanout("k", job),
          fault(world),
          "lost its lease"
        )
        assert.match(report, /It may run twice\. `ttl` is 10s\. No reply to the last renewal was read$/)
      })
  )
}

test(
  "G113: Under a `logName`, a shared job gives the reason of a refusal, but not Redis's reply",
  (_, timeline) =>
    Effect.gen(function*() {
      const world = yield* setup(timeline)
      const options = { http: { logName: "GET …" }, keep: 0 }
      const hold: Holder = ({ dlock }, job) => dlock.fanout("secret", job, options)
      assert.include(
        yield* reportOf(world, hold, world.refuse, "lost its lease"),
        "The last renewal failed: reason Refused"
      )
      assert.notInclude(world.lines.join(), "secret")
    })
)

test("G113: The error after `maxRun` names the process that ran the job, also to its followers", (start) =>
  Effect.gen(function*() {
    const hosts = yield* TestEdition.silent(Effect.all([start({ metadata: "web-1" }), start({ metadata: "web-2" })]))
    const errors = yield* Effect.forEach(
      hosts,
      ({ dlock }, i) => Effect.delay(Effect.flip(dlock.fanout("k", Effect.never, { maxRun: 1_000 })), i),
      { concurrency: 2 }
    )
    for (const { message } of errors) assert.match(message, /`maxRun` \(1s\), and was stopped\. It was run by "web-1"/)
  }))

test("G113: Only a timeout behind a holder says how to tell a stuck holder, a long queue and a deadlock apart", (start) =>
  Effect.gen(function*() {
    const [holder, { dlock }] = [yield* TestEdition.silent(start()), yield* start()]
    const advises = (wait: number) =>
      Effect.map(
        Effect.flip(dlock.withLock(Effect.void, "k", { wait })),
        ({ message }) => /a stuck holder stays, and a long queue moves.*suspect a deadlock/.test(message)
      )
    yield* TestEdition.silent(Effect.forkScoped(holder.dlock.withLock(Effect.never, "k", { lockDelay: "1 hour" })))
    assert.deepStrictEqual(yield* Effect.delay(Effect.all([advises(0), advises(100)]), 1), [false, true])
    yield* Effect.andThen(holder.cut, Effect.sleep("1 minute"))
    assert.isFalse(yield* advises(100))
  }))
