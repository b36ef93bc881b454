/** `dlock release`: frees a lock by hand. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Dlock from "../../src/Dlock.js"
import { kindFlag, lockKinds } from "../shared/flags.js"
import { toJson } from "../shared/json.js"
import { connected, dlock } from "../shared/settings.js"
import { printable } from "../shared/view.js"

/** Accepts only digits, because an empty variable in a script must not become the number 0. */
const parseToken = (text: string): Option.Option<number> =>
  /^-?\d+$/.test(text) && Number.isSafeInteger(Number(text)) ? Option.some(Number(text)) : Option.none()

const input = {
  key: Argument.String("key").pipe(Argument.withDescription("The lock to release")),
  force: Flag.Boolean("force").pipe(
    Flag.withDescription("Pass the lock on immediately, even if its holder is still working"),
    Flag.withDefault(false)
  ),
  token: Flag.String("token").pipe(
    Flag.withMetavar("integer"),
    Flag.filterMap(parseToken, (text) => `a fencing token as dlock inspect shows it, not "${printable(text)}"`),
    Flag.withDescription("Stop only the holder with this fencing token, as dlock inspect shows it"),
    Flag.optional
  ),
  kinds: kindFlag(lockKinds)
}

const count = (number: number, noun: string): string => `${number} ${noun}${number === 1 ? "" : "s"}`

/** `reserved` of the holders were reservations. No process works under these, so they end at once. */
const summary = (key: string, force: boolean, holders: number, reserved: number): string => {
  const name = `"${printable(key)}"`
  if (holders === 0) return `${name} has no holder.`
  if (force) return `Took ${name} from ${count(holders, "holder")}.`
  return [
    ...holders > reserved ? [`Asked ${count(holders - reserved, "holder")} of ${name} to stop.`] : [],
    ...reserved > 0 ? [`Ended ${count(reserved, "reservation")} of ${name} (a hold or a ticket).`] : []
  ].join(" ")
}

const countReserved = (key: string, kinds: ReadonlyArray<typeof lockKinds[number]>, token: number | undefined) =>
  Effect.map(
    Effect.forEach(kinds, (kind) => Dlock.inspect(key, kind)),
    (found) =>
      found.flatMap(({ holders }) => holders)
        .filter(({ fencingToken, isKept }) => isKept && (token === undefined || fencingToken === token)).length
  )

export const release = Command.make("release", input, ({ force, key, kinds, token }) =>
  Effect.gen(function*() {
    const { json } = yield* dlock
    const free = force ? Dlock.forceRelease : Dlock.askRelease
    const fencingToken = Option.getOrUndefined(token)
    const reserved = json || force ? 0 : yield* countReserved(key, kinds, fencingToken)
    const counts = yield* Effect.forEach(kinds, (kind) => free(key, kind, { fencingToken }))
    const holders = counts.reduce((sum, one) => sum + one, 0)
    yield* Console.log(
      json ? toJson({ key, force, holders }) : summary(key, force, holders, Math.min(reserved, holders))
    )
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "Ask all holders of a lock to stop. The next waiter gets the lock when they have stopped, or immediately with --force. A hold or a ticket ends at once."
    ),
    Command.withShortDescription("Release a lock that another process holds"),
    Command.withExamples([
      { command: "dlock release nightly-report", description: "Ask its holder to stop" },
      {
        command: "dlock release encoding --token 1795484435069408",
        description: "Stop one holder of a semaphore"
      },
      { command: "dlock release nightly-report --force", description: "Take the lock from its holder, in an emergency" }
    ])
  )
