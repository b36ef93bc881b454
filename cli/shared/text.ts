/** Shows users' texts, such as keys and metadata, so that they can neither control a terminal nor hide a character. */
import { controls, escapeOf } from "../../src/internal/util/listed.js"

/** A standard emoji stays whole, because its joiners show as part of it. Few texts need its large pattern. */
const escaping = (pattern: RegExp) => (text: string): string =>
  text.search(pattern) < 0 ? text : text.replace(
    new RegExp(`(\\p{RGI_Emoji})|${pattern.source}`, "gv"),
    (match, emoji: string | undefined) => emoji ?? escapeOf(match)
  )

export const escaped = escaping(controls)

/** Blanks other than a single space between words, characters that do not show, and what would look like an escape. */
export const unambiguous = escaping(/^ | $|(?<= ) |[^\S ]|\p{Default_Ignorable_Code_Point}|\\(?=u\{)/u)
