/** The simulation relies on its hosts to notice defects, wherever they arise. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { defined } from "../../src/internal/diagnostics/assert.js"
import { Host } from "./host.js"
import { World } from "./world.js"

const broken = () => defined(undefined, "it works")

const throwing = () => {
  throw new TypeError("it works not")
}

const ways: Record<string, (host: Host) => unknown> = {
  "an assertion that a callback catches": (host) => host.arrive(() => Result.try(broken)),
  "an assertion that becomes a failure": (host) => host.run(Effect.ignore(Effect.try(broken))),
  "an exception that a fiber catches": (host) => host.run(Effect.exit(Effect.sync(throwing))),
  "a defect that a fiber catches later": (host) =>
    host.run(Effect.exit(Effect.andThen(Effect.sleep(5), Effect.suspend(() => Effect.die("it works not"))))),
  "an exception in a callback": (host) => host.arrive(throwing),
  "an exception in a deferred task": (host) => host.arrive(() => host.defer(throwing))
}

it.each(Object.entries(ways))("A simulated world reports %s", (_, provoke) => {
  const world = new World(1, false)
  provoke(new Host(world, "P1", 1, 0))
  while (world.step());
  assert.strictEqual(world.violation?.invariant, "no defect")
  assert.match(String(world.violation?.what), /^P1: .*it works/)
})
