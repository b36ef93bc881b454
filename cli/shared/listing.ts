/** Prints the keys that are held or waited for, as `dlock ls` and `dlock top --json` do. */
import * as Argument from "effect/cli/Argument"
import * as Effect from "effect/Effect"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Dlock from "../../src/Dlock.js"
import { toJson } from "./json.js"
import { formatRow, header, rowOf } from "./view.js"

export const startsWith = Argument.String("start").pipe(
  Argument.withDescription("Only keys that start with this"),
  Argument.withDefault("")
)

/** Returns whether the list has entries. */
export const printList = (options: Dlock.ListOptions, json: boolean) =>
  Effect.gen(function*() {
    const { stdout } = yield* Stdio.Stdio
    // The heading is printed after the first answer of Redis, so that an error comes alone.
    let heading = json ? "" : `${header}\n`
    let isEmpty = true
    const withHeading = (text: string) => {
      const first = heading
      heading = ""
      return `${first}${text}`
    }
    yield* Dlock.list(options).pipe(
      Stream.map((inspection) => json ? toJson(inspection) : formatRow(rowOf(inspection))),
      // Each array is written at once.
      Stream.mapArray((lines) => {
        isEmpty = false
        return [withHeading(`${lines.join("\n")}\n`)]
      }),
      Stream.concat(Stream.sync(() => withHeading(""))),
      Stream.run(stdout())
    )
    return !isEmpty
  })
