/** The recipes for tokens, on a real OAuth server, with the refresh token in Postgres. */
import { assert } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import type { DlockPromise } from "effect-dlock"
import type { SqlClient } from "effect/sql"
import { vi } from "vitest"
import { accessToken, OAuth, RefreshFailed } from "../../../../examples/oauthToken.js"
import { accessToken as promisedToken } from "../../../../examples/promiseToken.js"
import { hasEnded, untilFollowers, untilFound } from "../../../support/processes.js"
import { until } from "../../../support/until.js"
import { failureOf } from "../support.js"
import type { Test } from "./fleet.js"
import { column, makeFleet, makeGate, shortTtl } from "./fleet.js"
import { startOAuthServer } from "./oauthServer.js"

const { andThen, forkChild, gen, map, orDie, promise, provideService, tap } = Effect

const makeAccount = (sql: SqlClient.SqlClient, beforeAnswer?: Effect.Effect<void>) =>
  gen(function*() {
    const server = yield* startOAuthServer(beforeAnswer)
    yield* sql`create table tokens (account text primary key, grant_id text not null, token text not null)`
    yield* sql`insert into tokens values ('a', 'a', ${yield* server.consent})`
    const oauth = OAuth.of({
      grantOf: (account) => map(column(sql`select grant_id from tokens where account = ${account}`), String),
      loadRefreshToken: (grant) => map(column(sql`select token from tokens where grant_id = ${grant}`), String),
      saveRefreshToken: (grant, token) => orDie(sql`update tokens set token = ${token} where grant_id = ${grant}`),
      exchange: (token) =>
        Effect.tryPromise({
          try: (signal) => server.request({ grant_type: "refresh_token", refresh_token: token }, signal),
          catch: (error) => new RefreshFailed({ reason: String(error) })
        })
    })
    return { ...server, ask: (rejected?: string) => provideService(accessToken("a", rejected), OAuth, oauth), oauth }
  })

/** Postgres is shared, so this stands in for the layer of a pool: once it has closed, a save fails. */
const makePool = (oauth: OAuth["Service"]) => {
  let isClosed = false
  return {
    layer: Layer.effectDiscard(Effect.addFinalizer(() => Effect.sync(() => isClosed = true))),
    ask: provideService(accessToken("a"), OAuth, {
      ...oauth,
      saveRefreshToken: (account, token) =>
        isClosed ? Effect.die(new Error("the pool is closed")) : oauth.saveRefreshToken(account, token)
    })
  }
}

const makeClient = (beforeAnswer?: Effect.Effect<void>) =>
  map(startOAuthServer(beforeAnswer), (server) => ({
    ...server,
    ask: (locks: DlockPromise.Instance, rejected?: string, fields?: Record<string, string>) =>
      promise(() =>
        promisedToken(locks, (signal) =>
          server.request({ grant_type: "client_credentials", ...fields }, signal), rejected)
      )
  }))

/** Makes each call ten times at once, and returns the one token that all must get. */
const backlog = <E>(calls: ReadonlyArray<Effect.Effect<string, E>>) =>
  map(Effect.all(calls.flatMap((call) => Effect.replicate(call, 10)), { concurrency: "unbounded" }), (tokens) => {
    assert.strictEqual(new Set(tokens).size, 1)
    return tokens[0]!
  })

export const tokens = (test: Test) => {
  test("oauthToken: a backlog on two hosts spends each refresh token once", function*(sql) {
    const { start } = makeFleet()
    const [hosts, { accepts, ask, statuses }] = [[yield* start, yield* start], yield* makeAccount(sql)]
    const rejected = yield* backlog(hosts.map(({ run }) => run(ask())))
    assert.isTrue(yield* accepts(yield* backlog(hosts.map(({ run }) => run(ask(rejected))))))
    assert.deepStrictEqual(statuses, [200, 200])
  })

  test(
    "With promises and `linger`, a refresh outlasts its only caller, and the next caller gets its token",
    function*(sql) {
      const [locks, gate] = [yield* makeFleet().startPromises, yield* makeGate]
      const { accepts, oauth, statuses } = yield* makeAccount(sql, gate.step)
      const refresh = oauth.loadRefreshToken("a").pipe(
        Effect.flatMap(oauth.exchange),
        tap(({ refreshToken }) => oauth.saveRefreshToken("a", refreshToken)),
        map(({ accessToken }) => accessToken)
      )
      const ask = promise((signal) =>
        locks.fanout("oauth:a", () => Effect.runPromise(refresh), { keep: "1 hour", linger: "1 hour", signal })
      )
      const caller = yield* tap(forkChild(ask), gate.reached)
      yield* andThen(Fiber.interrupt(caller), gate.open)
      yield* untilFound(promise(() => locks.list()[Symbol.asyncIterator]().next()), ({ done }) => done === true)
      assert.isTrue(yield* accepts(yield* ask))
      assert.deepStrictEqual(statuses, [200])
      assert.isTrue(yield* accepts(yield* refresh), "the saved refresh token works")
    }
  )

  test(
    "oauthToken: a user who connects again gets a new token, which a running refresh cannot overwrite",
    function*(sql) {
      const [host, gate] = [yield* makeFleet().start, yield* makeGate]
      const { ask, consent, oauth, statuses } = yield* makeAccount(sql)
      const connect = (grant: string) =>
        tap(consent, (token) => sql`update tokens set grant_id = ${grant}, token = ${token}`)
      const first = yield* host.run(ask())
      yield* connect("second")
      const second = yield* host.run(ask())
      assert.notStrictEqual(second, first)

      const exchange = (token: string) => tap(oauth.exchange(token), () => gate.step)
      const refresh = yield* host.fork(provideService(accessToken("a", second), OAuth, { ...oauth, exchange }))
      const connected = yield* andThen(gate.reached, connect("third"))
      const outdated = yield* andThen(gate.open, Fiber.join(refresh))
      assert.strictEqual(yield* oauth.loadRefreshToken("third"), connected)
      assert.notInclude([first, second, outdated], yield* host.run(ask()))
      assert.deepStrictEqual(statuses, [200, 200, 200, 200])
    }
  )

  test("oauthToken: the log says why the provider refused", function*(sql) {
    const { log, start } = makeFleet()
    const [host, { ask }] = [yield* start, yield* makeAccount(sql)]
    yield* sql`update tokens set token = 'unknown'`
    assert.instanceOf(yield* Effect.flip(host.run(ask())), RefreshFailed)
    assert.include(log(), "invalid_grant")
  })

  test("oauthToken: a save that Postgres refuses is logged without the token in the error's fields", function*(sql) {
    const { log, start } = makeFleet()
    const [host, { oauth }] = [yield* start, yield* makeAccount(sql)]
    yield* sql`alter table tokens add check (token = '') not valid`
    const refusals: Array<{ token: string; error: unknown }> = []
    const saveRefreshToken = (_: string, token: string) =>
      sql`update tokens set token = ${token}`.pipe(
        Effect.mapError(({ reason }) => reason.cause),
        Effect.tapError((error) => Effect.sync(() => refusals.push({ token, error }))),
        orDie
      )
    const failure = yield* failureOf(host.run(provideService(accessToken("a"), OAuth, { ...oauth, saveRefreshToken })))
    assert.lengthOf(refusals, 4)
    const { error, token } = refusals[0]!
    assert.include(JSON.stringify(error), token)
    for (const text of [log(), failure]) {
      assert.include(text, "check constraint")
      assert.notInclude(text, token)
    }
  })

  for (const isProvided of [true, false]) {
    const outcome = isProvided
      ? "saves the token, if the database's layer is provided to that of the locks"
      : "loses the token and logs that, if the two layers are only merged"
    test(`oauthToken: a shutdown during the exchange ${outcome}`, function*(sql) {
      const [{ layer, log, start, startWith }, gate] = [makeFleet(), yield* makeGate]
      const { accepts, ask, oauth, statuses } = yield* makeAccount(sql, gate.step)
      const pool = makePool(oauth)
      const a = yield* startWith(isProvided ? Layer.provideMerge(layer, pool.layer) : Layer.merge(layer, pool.layer))
      const b = yield* start
      yield* Effect.addFinalizer(() => gate.open) // or a failed test would hang while it closes `a`
      const leader = yield* tap(a.fork(pool.ask), gate.reached)
      const follower = yield* tap(b.fork(ask()), untilFollowers(b.dlock, "oauth:a", 1))
      const closing = yield* forkChild(a.close)
      assert.include(yield* failureOf(Fiber.join(leader)), "BackendError")
      assert.strictEqual((yield* b.dlock.inspect("oauth:a", "flight")).followers, 1)
      assert.isFalse(yield* hasEnded(closing))
      yield* andThen(gate.open, Fiber.join(closing))
      if (isProvided) {
        assert.isTrue(yield* accepts(yield* b.run(ask(yield* Fiber.join(follower)))))
        assert.notInclude(statuses, 400)
      } else {
        assert.instanceOf(yield* Effect.flip(Fiber.join(follower)), RefreshFailed)
        assert.include(log(), "the pool is closed")
      }
    })
  }

  test("oauthToken: an exchange that loses its lease still saves the token, which the next run uses", function*(sql) {
    const { loseLeases, start } = makeFleet(shortTtl)
    const [host, gate] = [yield* start, yield* makeGate]
    const { accepts, oauth, statuses } = yield* makeAccount(sql, gate.step)
    // The job is uninterruptible, so only the attempt to interrupt it shows that its host has noticed the loss.
    let interrupts: ReadonlyArray<unknown> = []
    const exchange = (token: string) =>
      Effect.withFiber((job) => {
        interrupts = vi.spyOn(job, "interruptUnsafe").mock.calls
        return oauth.exchange(token)
      })
    const caller = yield* host.fork(provideService(accessToken("a"), OAuth, { ...oauth, exchange }))
    yield* Effect.all([gate.reached, loseLeases, until(() => interrupts.length > 0), gate.open])
    assert.isTrue(yield* accepts(yield* Fiber.join(caller)))
    assert.deepStrictEqual(statuses, [200, 200])
  })

  test(
    "oauthToken: after a lost lease, another host can send the spent token, which revokes the grant",
    function*(sql) {
      const { loseLeases, start } = makeFleet()
      const [a, b, gate] = [yield* start, yield* start, yield* makeGate]
      const { ask, oauth, statuses } = yield* makeAccount(sql, gate.step)
      const spent = yield* oauth.loadRefreshToken("a")
      const caller = yield* a.fork(ask())
      yield* andThen(gate.reached, loseLeases)
      assert.instanceOf(yield* Effect.flip(b.run(ask())), RefreshFailed)
      assert.deepStrictEqual(statuses, [200, 400])
      yield* andThen(gate.open, Fiber.await(caller))
      const saved = yield* oauth.loadRefreshToken("a")
      assert.notStrictEqual(saved, spent)
      assert.include((yield* Effect.flip(oauth.exchange(saved))).reason, "invalid_grant")
    }
  )

  test("promiseToken: a refusal is not cached, and a backlog on two hosts shares each request", function*() {
    const { startPromises } = makeFleet()
    const [a, b, { accepts, ask, statuses }] = [yield* startPromises, yield* startPromises, yield* makeClient()]
    assert.include(yield* failureOf(ask(a, undefined, { client_secret: "wrong" })), "invalid_client")
    const rejected = yield* ask(a)
    assert.strictEqual(yield* ask(b), rejected)
    assert.isTrue(yield* accepts(yield* backlog([ask(a, rejected), ask(b, rejected)])))
    assert.deepStrictEqual(statuses, [401, 200, 200])
  })

  test("promiseToken: a lost lease aborts the request, and its caller gets the token of the next one", function*() {
    const { loseLeases, startPromises } = makeFleet(shortTtl)
    const [locks, gate] = [yield* startPromises, yield* makeGate]
    const { accepts, ask, signals } = yield* makeClient(gate.step)
    const caller = yield* forkChild(ask(locks))
    yield* andThen(gate.reached, loseLeases)
    assert.isTrue(yield* accepts(yield* Fiber.join(caller)))
    assert.lengthOf(signals, 2)
    assert.isTrue(signals[0]?.aborted)
  })

  test("promiseToken: a shutdown lets the request finish, and other hosts get its token", function*() {
    const { startPromises } = makeFleet()
    const [a, b, gate] = [yield* startPromises, yield* startPromises, yield* makeGate]
    const { ask } = yield* makeClient(gate.step)
    const caller = yield* tap(forkChild(ask(a)), gate.reached)
    const closed = a.close()
    yield* andThen(gate.open, promise(() => closed))
    assert.strictEqual(yield* ask(b), yield* Fiber.join(caller))
  })
}
