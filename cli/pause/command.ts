/** `dlock pause` and `dlock resume`. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Singleton from "../../src/Singleton.js"
import { nextTickOf } from "../shared/cronView.js"
import { durationFlag } from "../shared/flags.js"
import { toJson } from "../shared/json.js"
import { connected, dlock } from "../shared/settings.js"
import { quote } from "../shared/view.js"

const key = Argument.String("key").pipe(Argument.withDescription("The key of a cron job"))
const duration = durationFlag("for").pipe(
  Flag.withDescription("How long the pause lasts unless it is resumed, at most 365 days")
)

export const pause = Command.make("pause", { key, duration }, ({ duration, key }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const status = yield* Singleton.pause(key, duration)
    const running = status.state === "Running" ? " A run has already started. To stop it, use dlock release." : ""
    yield* Console.log(json ? toJson(status) : `${quote(key)} is ${nextTickOf(status)}.${running}`)
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "Start no tick, retry or restart of a cron job until dlock resume, or until the time is over. A run in progress " +
        "finishes."
    ),
    Command.withShortDescription("Pause a cron job"),
    Command.withExamples([{ command: "dlock pause nightly-report --for 4h" }])
  )

export const resume = Command.make("resume", { key }, ({ key }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const wasPaused = yield* Singleton.resume(key)
    const text = wasPaused ? `Resumed ${quote(key)}.` : `${quote(key)} is not paused.`
    yield* Console.log(json ? toJson({ key, wasPaused }) : text)
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "End the pause of a cron job. It then runs its latest tick, if that is within its maxDelay."
    ),
    Command.withShortDescription("Resume a cron job"),
    Command.withExamples([{ command: "dlock resume nightly-report" }])
  )
