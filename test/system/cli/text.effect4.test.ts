/** `dlock` and the library's messages keep emoji whole, and nothing can hide in or beside them. */
import { assert, it } from "@effect/vitest"
import { quote, showKey } from "../../../cli/shared/view.js"
import { empty, render } from "../../../cli/top/screen.js"
import { inQuotes } from "../../../src/internal/util/listed.js"

const england = "🏴\u{e0067}\u{e0062}\u{e0065}\u{e006e}\u{e0067}\u{e007f}"

it.for(["❤️", "🧑‍💻", "👩🏽‍❤️‍👨🏿", "1️⃣", england, "a ❤️ b"])("%s stays whole", (text) => {
  assert.deepStrictEqual([showKey(text), quote(text), inQuotes(text)], [text, `"${text}"`, `"${text}"`])
})

it.for(
  [
    ["a\u200db", "a\\u{200d}b"],
    ["a\ufe0f", "a\\u{fe0f}"],
    ["❤️\ufe0f", "❤️\\u{fe0f}"],
    ["🧑‍💻\u200d", "🧑‍💻\\u{200d}"],
    ["🍎\u200d🍎", "🍎\\u{200d}🍎"],
    ["🏴\u{e0041}\u{e007f}", "🏴\\u{e0041}\\u{e007f}"],
    ["❤️\u202e\x1b ", "❤️\\u{202e}\\u{1b}\\u{20}"]
  ] as const
)("What is no part of an emoji is escaped (%#)", ([text, shown]) => assert.strictEqual(showKey(text), shown))

it("`dlock top` cuts a line between emoji, which take two columns each", () => {
  assert.strictEqual(render({ ...empty, notice: "🧑‍💻❤️❤️" }, { columns: 3, rows: 2 })[1], "🧑‍💻")
})
