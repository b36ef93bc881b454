/**
 * The contract of the flight port (src/internal/port/flightStore.ts) as theorems. A backend that passes them can carry
 * it.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { relayedLengthMax } from "../../../src/internal/port/flightStore.js"
import type { Backend } from "../clients.js"
import { almost, inTurn, long, pastShort, short, within } from "../clients.js"
import { follows, gone, leads, localMillis, outcome, world } from "./clients.js"

const relayed = (sender: string, token: string, body = "text") => ({ _tag: "Relayed" as const, token, sender, body })

export const suite = (name: string, make: Backend["make"], { elapse, theorem }: Omit<Backend, "make">): void => {
  describe(`flights in the store on ${name}`, () => {
    theorem(
      "The first process to join leads. The others follow, and learn when its lease ends",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          const first = leads(yield* a.join("A"))
          almost(first.remainingMillis, long)
          assert.strictEqual(first.followers, 0)
          const second = follows(yield* b.join("B", { ttl: 2 * long }))
          almost(second.remainingMillis, 2 * long)
          almost(second.leaderEndsMillis, long)
          follows(yield* c.join("C"))
          assert.strictEqual(leads(yield* a.refresh("A")).followers, 2)
        })
    )

    theorem("Flights with different ids are independent", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* world(make)
        leads(yield* a.join("A"))
        leads(yield* b.join("B", { id: `${id}2` }))
      }))

    theorem("A repeated join gets the same answer and changes nothing", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        leads(yield* a.join("A"))
        follows(yield* b.join("B"))
        assert.strictEqual(leads(yield* a.join("A")).followers, 1)
        follows(yield* b.join("B"))
        assert.strictEqual(leads(yield* a.refresh("A")).followers, 1)
        yield* a.finish("A", "x")
        assert.strictEqual(outcome(yield* b.join("B")), "x")
      }))

    theorem("`finish` notifies only the followers, each by its own token", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* b.join("B2")
        assert.isTrue(yield* a.finish("A", "{\"é\":\"\\u0000\"}"))
        const events = yield* b.events
        assert.sameMembers(events.map((event) => "token" in event ? event.token : ""), ["B", "B2"])
        assert.deepStrictEqual(events.map(outcome), ["{\"é\":\"\\u0000\"}", "{\"é\":\"\\u0000\"}"])
        assert.deepStrictEqual([...yield* a.events, ...yield* c.events], [])
        leads(yield* c.join("C"))
      }))

    theorem(
      "R67: A confirmation ends only its own token's access, however often it arrives",
      () =>
        Effect.gen(function*() {
          const { a, b, c, id } = yield* world(make)
          yield* a.join("A")
          yield* b.join("B")
          yield* c.join("C")
          yield* a.finish("A", "x", { keep: long })
          yield* b.confirm("B", "B")
          yield* b.confirm("B")
          for (const ask of [b.fetch("B"), b.refresh("B"), b.join("B")]) gone(yield* ask)
          yield* a.store.forget(id)
          assert.strictEqual(outcome(yield* c.fetch("C")), "x")
          assert.strictEqual(outcome(yield* c.fetch("C")), "x")
        })
    )

    theorem(
      "R67: The last confirmation leaves the cached outcome, and the answer to a repeated finish",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          yield* a.join("A")
          yield* b.join("B")
          yield* a.finish("A", "x", { keep: long })
          yield* b.confirm("B")
          assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "x" })
          assert.isTrue(yield* a.finish("A", "x", { keep: long }))
        })
    )

    theorem("R67: The confirmation of a token without an outcome changes nothing", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* b.confirm("A", "B", "C")
        follows(yield* c.join("C"))
        assert.isTrue(yield* a.finish("A", "x"))
        assert.strictEqual(outcome(yield* b.fetch("B")), "x")
      }))

    theorem("R36: Only the tokens that followed a run can read its outcome", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* a.finish("A", "x")
        assert.strictEqual(outcome(yield* b.refresh("B")), "x")
        assert.strictEqual(outcome(yield* b.refresh("B")), "x")
        assert.strictEqual(outcome(yield* b.fetch("B")), "x")
        for (const token of ["A", "C", "__proto__", "#kept", "#leader"]) {
          gone(yield* c.refresh(token))
          gone(yield* c.fetch(token))
        }
      }))

    theorem("Every outcome goes to the followers of its own run", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* a.finish("A", "1")
        leads(yield* c.join("C"))
        follows(yield* b.join("B2"))
        yield* c.finish("C", "2")
        assert.strictEqual(outcome(yield* b.refresh("B")), "1")
        assert.strictEqual(outcome(yield* b.refresh("B2")), "2")
      }))

    theorem(
      "R39, R55: After `forget`, only the followers of its run can read an outcome",
      () =>
        Effect.gen(function*() {
          const { a, b, c, id } = yield* world(make)
          yield* a.store.forget(id)
          yield* a.join("A")
          follows(yield* b.join("B"))
          yield* a.finish("A", "x", { keep: long })
          assert.strictEqual((yield* c.join("C", { keep: long }))._tag, "Cached")
          yield* c.store.forget(id)
          yield* c.store.forget(id)
          assert.strictEqual(outcome(yield* b.fetch("B")), "x")
          gone(yield* c.readCached({ stale: long }))
          leads(yield* c.join("C2", { keep: long }))
          yield* c.finish("C2", "y", { keep: long })
          assert.deepInclude(yield* a.join("A2", { keep: long }), { _tag: "Cached", payload: "y" })
        })
    )

    theorem("R55: A forgotten run says so in every answer, also to a copy of its finish", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* world(make)
        yield* a.join("A")
        yield* b.store.forget(id)
        assert.isTrue(leads(yield* a.refresh("A")).isForgotten)
        assert.isTrue(follows(yield* b.join("B")).isForgotten)
        assert.isTrue(follows(yield* b.refresh("B")).isForgotten)
        const tags = Effect.map(a.answerToFinish("A", "x"), ({ _tag }) => _tag)
        assert.deepStrictEqual([yield* tags, yield* tags], ["Forgotten", "Forgotten"])
        assert.deepStrictEqual(yield* b.events, [{ _tag: "Moved", token: "B" }])
        assert.isFalse(leads(yield* a.join("A2")).isForgotten)
      }))

    theorem(
      "A run that is under way at `forget` serves its followers, and caches nothing",
      () =>
        Effect.gen(function*() {
          const { a, b, c, id } = yield* world(make)
          yield* a.join("A")
          follows(yield* b.join("B"))
          yield* c.store.forget(id)
          follows(yield* c.join("C", { keep: long }))
          assert.isTrue(yield* a.finish("A", "old", { keep: long }))
          assert.strictEqual(outcome(yield* b.refresh("B")), "old")
          assert.strictEqual(outcome(yield* c.refresh("C")), "old")
          leads(yield* b.join("B2", { keep: long }))
          yield* b.finish("B2", "new", { keep: long })
          assert.deepInclude(yield* c.join("C2", { keep: long }), { _tag: "Cached", payload: "new" })
        })
    )

    theorem(
      "R92: A repeated `forget` deletes a result whose run began before the call, even if it ended later",
      () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* world(make)
          yield* a.join("A")
          const calledAt = yield* localMillis
          yield* elapse(short)
          yield* a.finish("A", "old", { keep: long })
          assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "old" })
          yield* b.store.forget(id, calledAt)
          gone(yield* b.readCached())
        })
    )

    theorem("R92: A repeated `forget` marks only a run that began before the call", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* world(make)
        yield* a.join("A")
        const calledAt = yield* localMillis
        yield* b.store.forget(id, calledAt)
        assert.strictEqual((yield* a.answerToFinish("A", "old", { keep: long }))._tag, "Forgotten")
        yield* a.join("A2")
        yield* b.store.forget(id, calledAt - long)
        assert.strictEqual((yield* a.answerToFinish("A2", "new", { keep: long }))._tag, "Accepted")
        yield* b.store.forget(id, calledAt - long)
        assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "new" })
      }))

    theorem(
      "R92: A repeated `forget` deletes the old result, and spares the later run that replaces it",
      () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* world(make)
          yield* a.join("A")
          yield* a.finish("A", "old", { keep: long })
          const calledAt = yield* localMillis
          yield* elapse(pastShort)
          leads(yield* a.join("A2"))
          yield* b.store.forget(id, calledAt)
          gone(yield* b.readCached())
          yield* a.finish("A2", "new", { keep: long })
          assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "new" })
        })
    )

    theorem("R33: A copy of `finish` gets the same answer and stores nothing", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        assert.isTrue(yield* a.finish("A", "1"))
        assert.isTrue(yield* a.finish("A", "2"))
        leads(yield* c.join("C"))
        assert.isTrue(yield* a.finish("A", "3"))
        assert.strictEqual(outcome(yield* b.refresh("B")), "1")
        leads(yield* c.refresh("C"))
      }))

    theorem(
      "A `finish` of a flight without a leader, or with another one, is superseded",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          assert.isFalse(yield* a.finish("A", "1"))
          yield* b.join("B")
          assert.isFalse(yield* a.finish("A", "1"))
          yield* a.join("A")
          assert.isFalse(yield* a.finish("A", "1"))
          assert.strictEqual(leads(yield* b.refresh("B")).followers, 1)
        })
    )

    theorem(
      "R33: A `finish` after the end of the lease is accepted if no other process has led since",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          yield* within(short, inTurn([a.join("A", { ttl: short }), b.join("B")]))
          yield* elapse(pastShort - short)
          yield* elapse(short / 2)
          assert.isTrue(yield* a.finish("A", "late"))
          assert.strictEqual(outcome(yield* b.refresh("B")), "late")
        })
    )

    theorem(
      "A `finish` after the end of the lease is superseded if a follower has taken over",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          yield* within(short, inTurn([a.join("A", { ttl: short }), b.join("B")]))
          yield* elapse(pastShort)
          leads(yield* b.refresh("B"))
          assert.isFalse(yield* a.finish("A", "late"))
          gone(yield* a.refresh("A"))
        })
    )

    theorem("R6: A renewal never moves an end to an earlier time", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        almost(leads(yield* a.refresh("A", { ttl: short })).remainingMillis, long)
        const follower = follows(yield* b.refresh("B", { ttl: short }))
        almost(follower.remainingMillis, long)
        almost(follower.leaderEndsMillis, long)
      }))

    theorem(
      "R34: An expired lease is not renewed, and the next leader takes it over with all followers",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          yield* within(short, inTurn([a.join("A", { ttl: short }), b.join("B"), c.join("C")]))
          yield* elapse(pastShort)
          gone(yield* a.refresh("A"))
          assert.strictEqual(leads(yield* b.refresh("B")).followers, 1)
          follows(yield* c.refresh("C"))
          yield* b.finish("B", "x")
          assert.strictEqual(outcome(yield* c.refresh("C")), "x")
          gone(yield* a.refresh("A"))
        })
    )

    theorem("A process that joins takes over from a dead leader, with all followers", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* within(short, inTurn([a.join("A", { ttl: short }), b.join("B")]))
        yield* elapse(pastShort)
        assert.strictEqual(leads(yield* c.join("C")).followers, 1)
        follows(yield* b.refresh("B"))
      }))

    theorem("A dead follower is not counted, notified or served", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* within(short, inTurn([a.join("A"), b.join("B", { ttl: short })]))
        yield* elapse(pastShort)
        assert.strictEqual(leads(yield* a.refresh("A")).followers, 0)
        gone(yield* b.refresh("B"))
        yield* a.finish("A", "x")
        assert.deepStrictEqual(yield* b.events, [])
        gone(yield* b.refresh("B"))
      }))

    theorem(
      "R34: A leader that leaves notifies its followers, and the first one to ask leads them",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          yield* a.join("A")
          yield* b.join("B")
          yield* c.join("C")
          yield* a.leave("A")
          assert.deepStrictEqual(yield* b.events, [{ _tag: "Moved", token: "B" }])
          assert.deepStrictEqual(yield* c.events, [{ _tag: "Moved", token: "C" }])
          assert.strictEqual(leads(yield* c.refresh("C")).followers, 1)
          follows(yield* b.refresh("B"))
          yield* c.finish("C", "x")
          assert.strictEqual(outcome(yield* b.refresh("B")), "x")
        })
    )

    theorem("A follower that leaves is not counted any more, and no process is notified", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* b.leave("B")
        assert.strictEqual(leads(yield* a.refresh("A")).followers, 0)
        gone(yield* b.refresh("B"))
        yield* a.finish("A", "x")
        assert.deepStrictEqual([...yield* a.events, ...yield* b.events], [])
      }))

    theorem("R36: A token that left or finished is refused from then on", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* a.leave("A")
        gone(yield* a.join("A"))
        yield* b.leave("never joined")
        gone(yield* b.join("never joined"))
        yield* a.join("A2")
        yield* a.finish("A2", "x")
        gone(yield* a.join("A2"))
        yield* b.leave("B2")
        leads(yield* b.join("B3"))
      }))

    theorem("R36: A token of a dead follower is refused while its flight is remembered", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        leads(yield* a.join("A"))
        follows(yield* b.join("B", { ttl: short }))
        yield* elapse(pastShort)
        assert.strictEqual(leads(yield* a.refresh("A")).followers, 0)
        gone(yield* b.join("B"))
      }))

    theorem("A refused join does not extend the memory of a flight", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        const joined = within(short, inTurn([a.join("A", { ttl: short }), b.join("B", { ttl: short })]))
        const later = Effect.andThen(Effect.andThen(joined, elapse(pastShort)), a.join("A"))
        // The flight is remembered for another ttl.
        gone(yield* within(2 * short, later))
        yield* elapse(pastShort)
        leads(yield* b.join("B"))
      }))

    theorem("A token of a dead leader is refused while its flight is remembered", () =>
      Effect.gen(function*() {
        const { a, b, c } = yield* world(make)
        yield* b.leave("B")
        leads(yield* a.join("A", { ttl: short }))
        yield* elapse(2 * pastShort)
        leads(yield* c.join("C"))
        gone(yield* a.join("A"))
      }))

    theorem("A second leave, and a leave after the end, change nothing", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* a.finish("A", "x")
        yield* a.leave("A")
        yield* b.leave("B")
        assert.strictEqual(outcome(yield* b.refresh("B")), "x")
        assert.isTrue(yield* a.finish("A", "x"))
      }))

    theorem("R37: A join that names its former token does not follow that", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        assert.strictEqual(leads(yield* a.join("A2", { replaces: "A" })).followers, 1)
        gone(yield* a.refresh("A"))
        assert.isFalse(yield* a.finish("A", "old"))
        follows(yield* b.join("B2", { replaces: "B" }))
        assert.strictEqual(leads(yield* a.refresh("A2")).followers, 1)
        gone(yield* b.refresh("B"))
      }))

    theorem("A join that names a finished or unknown token has no other effect", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* a.finish("A", "x")
        leads(yield* a.join("A2", { replaces: "A" }))
        assert.isTrue(yield* a.finish("A", "x"))
        assert.strictEqual(outcome(yield* b.refresh("B")), "x")
        follows(yield* b.join("B2", { replaces: "nobody" }))
      }))

    theorem("G38: An outcome over 64 KB is stored, and only its followers fetch it", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        for (const [length, isSent] of [[65_536, true], [65_537, false], [30_000, true]] as const) {
          const token = `B${length}`
          const payload = "é".repeat(length === 30_000 ? length : 0) + "x".repeat(length === 30_000 ? 0 : length)
          yield* a.join(`A${length}`)
          yield* b.join(token)
          yield* a.finish(`A${length}`, payload)
          const [event] = yield* b.events
          assert.strictEqual(event?._tag, isSent ? "Outcome" : "Stored")
          assert.strictEqual((yield* b.refresh(token))._tag, isSent ? "Outcome" : "Stored")
          assert.strictEqual(outcome(yield* b.fetch(token)), payload)
        }
      }))

    theorem("G70, R39: An outcome can be read until its retention ends", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* a.finish("A", "x", { retention: short })
        yield* elapse(pastShort)
        gone(yield* b.refresh("B"))
        gone(yield* b.fetch("B"))
      }))

    theorem("A cached outcome goes to a join that accepts its age", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* a.finish("A", "x", { keep: long })
        assert.deepStrictEqual(yield* b.join("B", { keep: long }), { _tag: "Cached", run: "A", payload: "x" })
        leads(yield* b.join("B2"))
        yield* b.leave("B2")
        yield* elapse(pastShort)
        leads(yield* b.join("B3", { keep: short }))
      }))

    theorem(
      "A cached outcome goes to no join after the time that its `finish` set",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          yield* a.join("A")
          yield* a.finish("A", "x", { keep: short })
          yield* elapse(pastShort)
          leads(yield* b.join("B", { keep: long }))
        })
    )

    theorem(
      "R58: A join that rejects the cached run leads or follows, and accepts the next run",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          const [first, rejecting] = [{ _tag: "Cached", run: "A", payload: "x" } as const, { keep: long, rejects: "A" }]
          yield* a.join("A")
          yield* a.finish("A", "x", { keep: long })
          assert.deepInclude(yield* b.readCached(), { ...first, _tag: "Found" })
          leads(yield* b.join("B", rejecting))
          follows(yield* c.join("C", rejecting))
          assert.deepStrictEqual(yield* a.join("A2", { keep: long }), first)
          // The run tells two outcomes apart, and their payloads do not.
          yield* b.finish("B", "x", { keep: long })
          assert.strictEqual(outcome(yield* c.refresh("C")), "x")
          assert.deepStrictEqual(yield* a.join("A3", rejecting), { ...first, run: "B" })
        })
    )

    theorem("R59: The age of a cached outcome counts from the end of its job", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* world(make)
        yield* a.join("A")
        yield* a.finish("A", "x", { keep: long, stale: long, endedAt: (yield* localMillis) - 1.5 * long })
        assert.closeTo((yield* b.store.inspect(id)).cached?.ageMillis ?? 0, 1.5 * long, long / 3)
        // The outcome is too old for these reads, so they leave the revalidation to the next.
        for (const stale of [0, long / 10]) {
          gone(yield* b.readCached({ stale }))
          const found = yield* b.readCached({ keep: 2 * long, stale })
          assert(found._tag === "Found")
          assert.closeTo(found.ageMillis, 1.5 * long, long / 3)
          assert.strictEqual(found.keepMillis, long)
        }
        assert.deepInclude(yield* b.readCached({ stale: long }), {
          refusal: "",
          keepMillis: long,
          _tag: "Stale",
          isDue: true,
          run: "A",
          payload: "x"
        })
        leads(yield* b.join("B", { keep: long }))
      }))

    theorem(
      "R59: An outcome that arrives too old goes only to its followers, as of its arrival",
      () =>
        Effect.gen(function*() {
          const { a, b, id } = yield* world(make)
          yield* a.join("A")
          yield* b.join("B")
          const now = yield* localMillis
          assert.isTrue(yield* a.finish("A", "x", { keep: long, stale: long, endedAt: now - 3 * long }))
          assert.isUndefined((yield* b.store.inspect(id)).cached)
          gone(yield* b.readCached({ stale: 10 * long }))
          const answer = yield* b.refresh("B")
          assert(answer._tag === "Outcome")
          assert.isAbove(answer.finishedAt, b.store.serverMillisAtMost(id, now) - long)
        })
    )

    theorem(
      "R59: An outcome is cached at once if its job has just ended, or seems to end later",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          for (const ahead of [0, 10 * long]) {
            const run = `A${ahead}`
            leads(yield* a.join(run))
            yield* a.finish(run, "x", { keep: long, endedAt: (yield* localMillis) + ahead })
            assert.deepInclude(yield* b.readCached(), { _tag: "Found", run, payload: "x" })
          }
        })
    )

    theorem(
      "A success that is not cached ends the cached outcome, and a failure does not",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          const tooOld = { keep: long, endedAt: (yield* localMillis) - 2 * long }
          for (const [n, terms] of [{}, tooOld].entries()) {
            yield* a.join(`old${n}`)
            yield* b.join(`follower${n}`)
            yield* a.finish(`old${n}`, "row", { keep: long, stale: long })
            yield* a.join(`failed${n}`)
            yield* a.finish(`failed${n}`, "error", { ...terms, failure: true })
            assert.isFalse(yield* a.finish("never led", "null", terms))
            assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "row" })
            yield* a.join(`new${n}`)
            yield* a.finish(`new${n}`, "null", terms)
            gone(yield* b.readCached({ stale: long }))
            assert.strictEqual(outcome(yield* b.fetch(`follower${n}`)), "row")
          }
        })
    )

    theorem(
      "A copy of the `finish` of an earlier success does not end the cached outcome",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          yield* a.join("A")
          yield* a.finish("A", "null")
          yield* b.join("B")
          yield* b.finish("B", "row", { keep: long })
          assert.isTrue(yield* a.finish("A", "null"))
          assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "row" })
        })
    )

    theorem("R56: A refresh that a token of any part returns is due for the next reader", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        const isDue = Effect.map(b.readCached({ stale: long }), (answer) => {
          assert(answer._tag === "Stale")
          return answer.isDue
        })
        yield* a.join("finished")
        yield* a.finish("finished", "x", { keep: long, stale: long, endedAt: (yield* localMillis) - 1.2 * long })
        assert.isTrue(yield* isDue)
        yield* a.leave("returns nothing")
        assert.isFalse(yield* isDue)
        leads(yield* a.join("leader"))
        for (const token of ["leader", "never joined", "finished", "returns nothing"]) {
          yield* a.returnRevalidation(token)
          assert.deepStrictEqual([yield* isDue, yield* isDue], [true, false], token)
        }
      }))

    theorem(
      "R90: `cancel` gives the leader and the followers one outcome, and the next token leads",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          leads(yield* a.join("A"))
          follows(yield* b.join("B"))
          assert.isTrue(yield* c.cancel("X"))
          for (const [client, token] of [[a, "A"], [b, "B"]] as const) {
            assert.deepStrictEqual((yield* client.events).map(outcome), ["cancelled"])
            assert.strictEqual(outcome(yield* client.refresh(token)), "cancelled")
          }
          assert.isFalse(yield* c.cancel("Y"))
          assert.strictEqual(leads(yield* c.join("C")).followers, 0)
          assert.deepInclude(yield* a.answerToFinish("A", "x", { keep: long }), {
            _tag: "Outcome",
            payload: "cancelled"
          })
          assert.strictEqual(outcome(yield* b.join("B2", { replaces: "B" })), "cancelled")
          gone(yield* c.readCached({ failure: true }))
          assert.strictEqual(leads(yield* c.refresh("C")).followers, 0)
        })
    )

    theorem(
      "R90: `cancel` reaches a follower that has taken over, and followers without a leader",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          for (const n of [1, 2]) {
            leads(yield* a.join(`A${n}`))
            follows(yield* b.join(`B${n}`))
            yield* a.leave(`A${n}`)
            yield* b.events
            if (n === 1) leads(yield* b.refresh("B1"))
            assert.isTrue(yield* c.cancel(`X${n}`))
            assert.deepStrictEqual((yield* b.events).map(outcome), ["cancelled"])
            assert.isEmpty(yield* a.events)
          }
        })
    )

    theorem(
      "R90: A copy of `cancel` has the same answer and spares a later run, also if it found none",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          assert.isFalse(yield* b.cancel("X"))
          leads(yield* a.join("A"))
          assert.isFalse(yield* b.cancel("X"))
          leads(yield* a.refresh("A"))
          assert.isTrue(yield* b.cancel("Y"))
          leads(yield* a.join("A2"))
          assert.isTrue(yield* b.cancel("Y"))
          leads(yield* a.refresh("A2"))
        })
    )

    theorem(
      "R90: A token that had expired learns of a cancellation until a new one joins",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          leads(yield* a.join("A"))
          follows(yield* b.join("B", { ttl: short }))
          yield* elapse(pastShort)
          assert.isTrue(yield* c.cancel("X"))
          gone(yield* b.refresh("B"))
          assert.strictEqual(outcome(yield* b.join("B2", { replaces: "B" })), "cancelled")
          leads(yield* c.join("C"))
          follows(yield* b.join("B3", { replaces: "B" }))
        })
    )

    theorem(
      "R32, R90: A join does not get the ordinary outcome of the token that it replaces",
      () =>
        Effect.gen(function*() {
          const { a, b } = yield* world(make)
          yield* a.join("A")
          yield* b.join("B")
          yield* a.finish("A", "outdated")
          leads(yield* b.join("B2", { replaces: "B" }))
        })
    )

    theorem("R90: `cancel` leaves the cache alone, and its outcome follows no `forget`", () =>
      Effect.gen(function*() {
        const { a, b, id } = yield* world(make)
        yield* a.join("A")
        yield* a.finish("A", "x", { keep: long })
        assert.isFalse(yield* b.cancel("X"))
        leads(yield* a.join("A2"))
        assert.isTrue(yield* b.cancel("Y"))
        assert.deepInclude(yield* b.readCached(), { _tag: "Found", payload: "x" })
        leads(yield* b.join("B"))
        yield* b.store.forget(id)
        assert.isTrue(yield* b.cancel("Z"))
        assert.deepStrictEqual((yield* b.events).map(outcome), ["cancelled"])
      }))

    theorem(
      "R91: `relay` passes a text from the leader to the followers that it names, and back",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          yield* Effect.all([a.join("A"), b.join("B"), c.join("C"), c.join("D")])
          assert.deepStrictEqual(yield* a.relay("A", ["B", "X", "C"]), { leader: "", gone: ["X"] })
          assert.deepStrictEqual([yield* b.events, yield* c.events], [[relayed("A", "B")], [relayed("A", "C")]])
          assert.deepStrictEqual(yield* b.relay("B", []), { leader: "A", gone: [] })
          assert.deepStrictEqual(yield* b.relay("B", ["A"]), { leader: "A", gone: [] })
          assert.deepStrictEqual(yield* a.events, [relayed("B", "A")])
        })
    )

    theorem(
      "R19, R91: `relay` connects nobody else, and names the leader only to a follower",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          assert.deepStrictEqual(yield* a.relay("X", ["Y"]), { leader: "", gone: ["Y"] })
          yield* Effect.all([a.join("A"), b.join("B"), c.join("C"), c.join("D"), c.leave("D")])
          assert.deepStrictEqual(yield* a.relay("A", ["A", "D"]), { leader: "", gone: ["A", "D"] })
          assert.deepStrictEqual(yield* b.relay("B", ["B", "C"]), { leader: "A", gone: ["B", "C"] })
          for (const token of ["X", "D"]) {
            assert.deepStrictEqual(yield* c.relay(token, ["A", "B"]), { leader: "", gone: ["A", "B"] })
          }
          for (const client of [a, b, c]) assert.isEmpty(yield* client.events)
        })
    )

    theorem(
      "R91: After a takeover, `relay` connects the followers with the new leader only, until the end",
      () =>
        Effect.gen(function*() {
          const { a, b, c } = yield* world(make)
          yield* Effect.all([a.join("A", { ttl: short }), elapse(pastShort), b.join("B"), c.join("C")])
          assert.deepStrictEqual(yield* a.relay("A", ["C"]), { leader: "", gone: ["C"] })
          assert.deepStrictEqual(yield* c.relay("C", ["A"]), { leader: "B", gone: ["A"] })
          yield* Effect.all([b.leave("B"), c.refresh("C"), a.join("A2"), c.events])
          assert.deepStrictEqual(yield* a.relay("A2", ["B", "C"]), { leader: "C", gone: ["B"] })
          assert.deepStrictEqual(yield* c.events, [relayed("A2", "C")])
          yield* c.finish("C", "x")
          assert.deepStrictEqual(yield* c.relay("C", ["A2"]), { leader: "", gone: ["A2"] })
          assert.deepStrictEqual(yield* a.relay("A2", ["C"]), { leader: "", gone: ["C"] })
        })
    )

    theorem("R91: A relayed text arrives unchanged, up to the longest", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* Effect.all([a.join("A"), b.join("B")])
        for (const body of ["", "\n", "1\n\u0000\"\\\n日本", `123456\n${"ü".repeat(relayedLengthMax)}`]) {
          yield* a.relay("A", ["B"], body)
          assert.deepStrictEqual(yield* b.events, [relayed("A", "B", body)])
        }
      }))

    theorem("The end of a job is a time of the store's own clock", () =>
      Effect.gen(function*() {
        const { a, b } = yield* world(make)
        yield* a.join("A")
        yield* b.join("B")
        yield* a.finish("A", "x")
        const now = yield* localMillis
        const answer = yield* b.refresh("B")
        assert(answer._tag === "Outcome")
        assert.isAtMost(answer.finishedAt, b.store.serverMillisAtMost("", now))
        assert.isAtLeast(answer.finishedAt, b.store.serverMillisAtMost("", now) - 20_000)
      }))
  })
}
