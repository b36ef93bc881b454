/** `dlock cancel`: cancels a shared job by hand. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Dlock from "../../src/Dlock.js"
import { toJson } from "../shared/json.js"
import { printWhereLooked } from "../shared/place.js"
import { connected, dlock } from "../shared/settings.js"
import { quote } from "../shared/view.js"

const input = { id: Argument.String("id").pipe(Argument.withDescription("The id that the program passes to fanout")) }

export const cancel = Command.make("cancel", input, ({ id }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const wasRunning = yield* Dlock.cancel(id)
    if (json) return yield* Console.log(toJson({ id, wasRunning }))
    if (wasRunning) return yield* Console.log(`Cancelled the shared job ${quote(id)}.`)
    yield* Console.log(`${quote(id)} has no running shared job.`)
    yield* printWhereLooked
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      `Tell a running job of fanout to stop, and fail its callers in all processes. It can stop halfway, as in a
  payment, and the next call runs it again. A cached result stays.`
    ),
    Command.withShortDescription("Cancel a running job of fanout"),
    Command.withExamples([{ command: "dlock cancel prices" }])
  )
