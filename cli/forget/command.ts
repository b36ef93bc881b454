/** `dlock forget`: deletes a cached result by hand. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import { escaped } from "../../src/internal/util/listed.js"
import { toJson } from "../shared/json.js"
import { printWhereLooked } from "../shared/place.js"
import { connected, dlock } from "../shared/settings.js"

const input = { id: Argument.String("id").pipe(Argument.withDescription("The id that the program passes to fanout")) }

const summary = (id: string, wasCached: boolean, isRunning: boolean): string =>
  [
    wasCached ? `Deleted the cached result of "${escaped(id)}".` : `"${escaped(id)}" has no cached result.`,
    ...isRunning ? ["The result of the running job will not be cached."] : []
  ].join(" ")

export const forget = Command.make("forget", input, ({ id }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    // A mistyped id would otherwise look like a success.
    const { cached, leader } = yield* Dlock.inspect(id, "flight")
    yield* Dlock.forget(id)
    const [wasCached, isRunning] = [cached !== undefined, leader !== undefined]
    yield* Console.log(json ? toJson({ id, wasCached, isRunning }) : summary(id, wasCached, isRunning))
    if (!json && !wasCached && !isRunning) yield* printWhereLooked
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription("Delete the result that fanout has cached, so that the next call runs the job again."),
    Command.withShortDescription("Delete a cached result of fanout"),
    Command.withExamples([{ command: "dlock forget prices" }])
  )
