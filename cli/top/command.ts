/** `dlock top`: shows held locks and waiters live. */
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Terminal from "effect/Terminal"
import * as Dlock from "../../src/Dlock.js"
import { formatError } from "../shared/errors.js"
import { kindFlag, kinds } from "../shared/flags.js"
import { graceNotice, printGraceNotice } from "../shared/grace.js"
import { printList, startsWith } from "../shared/listing.js"
import { connected, dlock } from "../shared/settings.js"
import { keepHeapSmall } from "../shared/smallHeap.js"
import { rowOf } from "../shared/view.js"
import type { Screen } from "./screen.js"
import { empty, press, render, tableOf } from "./screen.js"

/** Escape sequences. The terminal shows nothing between `begin` and `end`, which avoids flicker. */
const terminalCodes = {
  enter: "\x1b[?1049h\x1b[?25l",
  leave: "\x1b[?25h\x1b[?1049l",
  begin: "\x1b[?2026h\x1b[H",
  endOfLine: "\x1b[K\r\n",
  end: "\x1b[K\x1b[J\x1b[?2026l"
}

const rowsOf = (options: Dlock.ListOptions) => Stream.runCollect(Stream.map(Dlock.list(options), rowOf))

const live = (options: Dlock.ListOptions) =>
  Effect.gen(function*() {
    const terminal = yield* Terminal.Terminal
    let screen = empty
    const show = (next: Screen) =>
      Effect.gen(function*() {
        screen = next
        const lines = render(screen, { columns: yield* terminal.columns, rows: yield* terminal.rows })
        const { begin, end, endOfLine } = terminalCodes
        yield* terminal.display(begin + lines.join(endOfLine) + end)
      })
    const refresh = Effect.all({ rows: rowsOf(options), notice: graceNotice }).pipe(
      Effect.match({
        onFailure: (error) => ({ ...screen, problem: formatError(error) }),
        onSuccess: (read) => ({ ...screen, ...read, problem: undefined })
      }),
      Effect.flatMap(show)
    )
    yield* Effect.acquireRelease(
      terminal.display(terminalCodes.enter),
      () => Effect.ignore(terminal.display(terminalCodes.leave))
    )
    const keys = yield* terminal.readInput
    const react = Effect.gen(function*() {
      for (;;) {
        const input = yield* Queue.take(keys)
        const next = press(screen, input)
        if (next === undefined) return
        yield* show(next)
      }
    })
    // Ctrl-C ends the input.
    yield* Effect.raceFirst(Effect.ignore(react), Effect.forever(Effect.andThen(refresh, Effect.sleep("1 second"))))
  }).pipe(Effect.scoped)

/** Prints once, for a file or another program. */
const once = (options: Dlock.ListOptions) =>
  rowsOf(options).pipe(
    Effect.flatMap((rows) => Console.log(tableOf({ ...empty, rows }).join("\n"))),
    Effect.andThen(printGraceNotice)
  )

export const top = Command.make("top", { startsWith, kinds: kindFlag(kinds) }, (options) =>
  Effect.gen(function*() {
    keepHeapSmall()
    const { json } = yield* dlock
    const { stdinIsTerminal, stdoutIsTerminal } = yield* Stdio.Stdio
    if (json) yield* printList(options, true)
    else yield* (yield* stdinIsTerminal) && (yield* stdoutIsTerminal) ? live(options) : once(options)
  }).pipe(Effect.provide(connected()))).pipe(
    Command.withDescription(
      "Watch the keys that are held or waited for. If the output is not a terminal, prints them once, the longest held first."
    ),
    Command.withShortDescription("Watch the keys that are held or waited for"),
    Command.withExamples([
      { command: "dlock top", description: "All keys, updated every second" },
      { command: "dlock top orders/", description: "Keys that start with orders/" }
    ])
  )
