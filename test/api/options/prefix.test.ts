/** A prefix that only looks like another shares no locks with it, so the log must say so. */
import * as TestEdition from "#test-edition"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { Dlock, DlockPromise, RedisLayer } from "../../../src/index.js"
import { redisUrl } from "../../support/needs.js"

const isWarning = (line: string) => line.includes("option `prefix`")

const warningsOf = <A, E>(layer: Layer.Layer<A, E>) => {
  const lines: Array<string> = []
  return Effect.scoped(Layer.build(layer)).pipe(
    TestEdition.loggedTo(({ message }) => void lines.push(String(message))),
    Effect.map(() => lines.filter(isWarning))
  )
}

const misleading = [
  ["shop\r", String.raw`"shop\r"`],
  ["shop\n", String.raw`"shop\n"`],
  ["shop\r-staging", String.raw`"shop\r-staging"`],
  ["shop ", `"shop "`],
  [" shop", `" shop"`],
  ["shop\u00a0", String.raw`"shop\u{a0}"`],
  ["\ufeffshop", String.raw`"\u{feff}shop"`],
  ["sh\u200bop", String.raw`"sh\u{200b}op"`],
  ["\u001b[0mshop", String.raw`"\u001b[0mshop"`]
] as const

for (const [prefix, shown] of misleading) {
  it.live(`The prefix ${shown} gets one warning, which shows what is wrong with it`, () =>
    Effect.map(warningsOf(Dlock.layerRedis({ url: redisUrl(), prefix })), (warnings) => {
      assert.lengthOf(warnings, 1)
      assert.include(warnings[0], shown)
    }))
}

it.live("A prefix that is what it looks like gets no warning", () =>
  Effect.gen(function*() {
    const withJoiners = ["می\u200cخواهم", "👩\u200d💻", "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}"]
    for (const prefix of ["shop", "", "my shop", "shop:", "{shop}:eu-1", "café", "東京\u3000店", ...withJoiners]) {
      assert.isEmpty(yield* warningsOf(Dlock.layerRedis({ url: redisUrl(), prefix })), prefix)
    }
  }))

it.live("A quorum warns once, and not for each server", () =>
  Effect.gen(function*() {
    const servers = [1, 2, 3].map((db) => RedisLayer.layer({ url: redisUrl(), db }))
    assert.lengthOf(yield* warningsOf(Dlock.layerQuorum(servers, { prefix: "shop\n" })), 1)
  }))

it("An instance warns once, and keeps the keys of its prefix", async ({ onTestFinished }) => {
  const [lines, name] = [new Array<string>(), randomUUID()]
  const log = (line: string) => void lines.push(line)
  for (const prefix of [name, `${name}\n`]) {
    const locks = DlockPromise.make({ url: redisUrl(), prefix, logger: { info: log, warn: log, error: log } })
    onTestFinished(() => locks.close())
    for (const key of ["a", "b"]) {
      const lock = await locks.tryAcquire(key)
      assert.isDefined(lock)
      onTestFinished(async () => void await lock?.release())
    }
  }
  assert.lengthOf(lines.filter(isWarning), 1)
})
