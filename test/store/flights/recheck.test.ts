/** The contract of `recheck`, which only the store on Redis has: it answers as `readCached` would, or not at all. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { RecheckRequest } from "../../../src/internal/port/flightStore.js"
import { Rechecks } from "../../../src/internal/redis/flights/rechecks.js"
import type { Request } from "../../../src/internal/redis/sending/request.js"
import type { ScriptServer } from "../../../src/internal/redis/sending/scriptServer.js"
import type { Sender } from "../../../src/internal/redis/sending/sender.js"
import { redis as redisServer } from "../../support/redisServer.js"
import { redis } from "../backends.js"
import { long } from "../clients.js"
import type { Client } from "./clients.js"
import { world } from "./clients.js"

const known = { run: "A", payload: "x" }

const recheck = ({ id, store }: Client, outcome = known) =>
  Effect.callback<Parameters<RecheckRequest["onAnswer"]>[0]>((resume) => {
    const onAnswer: RecheckRequest["onAnswer"] = (answer) => resume(Effect.succeed(answer))
    if (!store.recheck?.({ id, known: outcome, waitsForConnection: true, onAnswer })) onAnswer(undefined)
  })

const readKnown = ({ store }: Client, id: string) =>
  store.readCached({
    ...{ id, keepMillis: long, staleMillis: 0, maxAgeMillis: long, ttlMillis: long },
    ...{ acceptsFailure: false, waitsForConnection: true, known }
  })

/** `a` knows the outcome that `b` has cached. */
const setup = Effect.gen(function*() {
  const { url } = yield* redisServer
  const { a, b } = yield* world(redis(url))
  yield* b.join("A")
  yield* b.finish("A", "x", { keep: long })
  yield* readKnown(a, a.id)
  return { a, b }
})

describe("recheck", () => {
  it.live("R89: It finds what `readCached` finds, with an age between those of the reads around it", () =>
    Effect.gen(function*() {
      const { a } = yield* setup
      const [before, found, after] = [yield* a.readCached(), yield* Effect.delay(recheck(a), 20), yield* a.readCached()]
      assert(before._tag === "Found" && found?._tag === "Found" && after._tag === "Found")
      assert.deepStrictEqual({ ...found, ageMillis: 0 }, { ...after, ageMillis: 0 })
      assert.isAbove(found.ageMillis, before.ageMillis)
      assert.isAtMost(found.ageMillis, after.ageMillis)
    }))

  it.live("R89: It has no answer for another run", () =>
    Effect.gen(function*() {
      assert.isUndefined(yield* recheck((yield* setup).a, { ...known, run: "B" }))
    }))

  it.live("R89: It has no answer if the server's clock has moved back to before the outcome", () =>
    Effect.gen(function*() {
      const runs = new Map<number, Parameters<RecheckRequest["onAnswer"]>[0]>()
      for (const serverMillis of [999, 1_000]) {
        const sender = {
          admit: (request: Request) => void request.read([known.run], serverMillis)
        } as unknown as Sender
        const soon = { next: queueMicrotask, afterTurn: queueMicrotask }
        const rechecks = new Rechecks({ sender, server: {} as ScriptServer, now: () => 0, soon })
        rechecks.onRead(known, "key", { _tag: "Found", ...known, ageMillis: 50, keepMillis: long }, 1_050)
        const { promise, resolve } = Promise.withResolvers<Parameters<RecheckRequest["onAnswer"]>[0]>()
        rechecks.recheck({ id: "id", known, waitsForConnection: true, onAnswer: resolve })
        runs.set(serverMillis, yield* Effect.promise(() => promise))
      }
      assert.deepStrictEqual([runs.get(999), runs.get(1_000)?._tag], [undefined, "Found"])
    }))

  const changes: Record<string, (client: Client) => Effect.Effect<unknown, unknown>> = {
    "`forget`": ({ id, store }) => store.forget(id),
    "a newer outcome": (client) => Effect.andThen(client.join("B"), client.finish("B", "y", { keep: long })),
    "a success that is not cached": (client) => Effect.andThen(client.join("B"), client.finish("B", "y"))
  }
  for (const [name, change] of Object.entries(changes)) {
    for (const by of ["a", "b"] as const) {
      it.live(`R89: It has no answer after ${name} by ${by === "a" ? "the same" : "another"} process`, () =>
        Effect.gen(function*() {
          const clients = yield* setup
          yield* change(clients[by])
          assert.isUndefined(yield* recheck(clients.a))
          yield* readKnown(clients.a, clients.a.id)
          assert.isUndefined(yield* recheck(clients.a))
        }))
    }
  }
})
