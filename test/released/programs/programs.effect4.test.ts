/** Programs of versions 4.0.0 and 3.0.0 still do what they did. Those that need no Redis run here; all are compiled. */
import { assert, describe, it } from "@effect/vitest"
import { Dlock } from "effect-dlock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as fs from "node:fs"

const folder = new URL("runnable/", import.meta.url)

describe("a program of the released version", () => {
  for (const file of fs.readdirSync(folder)) {
    it(`runs in memory: ${file}`, async () => {
      const program: { readonly done: Promise<unknown> } = await import(new URL(file, folder).pathname)
      await program.done
    })
  }

  // The compiler cannot compare generic overloads, so this calls each.
  it("calls fanout in each of its forms", async () => {
    const schema = { success: Schema.Date, error: Schema.Never }
    const at = new Date(0)
    const outcomes = Effect.all([
      Dlock.fanout("1", Effect.succeed("plain"), { ttl: "5 seconds", keep: "1 minute", onBackendError: "run" }),
      Effect.succeed("piped").pipe(Dlock.fanout("2", { maxPayloadBytes: 1_000 })),
      Dlock.fanout("3", Effect.succeed(at), { schema }),
      Effect.succeed(at).pipe(Dlock.fanout("4", { schema }))
    ])
    assert.deepStrictEqual(await Effect.runPromise(Effect.provide(outcomes, Dlock.layerMemory)), [
      "plain",
      "piped",
      at,
      at
    ])
  })
})
