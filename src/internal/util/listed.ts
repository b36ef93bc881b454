/** Keys and lists for messages. The errors import this, and can be loaded without the rest of the library. */

const listedMax = 20

/** Joins the first items for a message, and counts the others. A lock can have 1,000 keys, or none. */
export const listed = <A>(
  items: ReadonlyArray<A>,
  show: (item: A) => string,
  separator = ", ",
  more = (count: number) => ` and ${count} more`
): string => {
  if (items.length === 0) return "an empty list of keys"
  const shown = items.slice(0, listedMax).map(show).join(separator)
  return items.length > listedMax ? shown + more(items.length - listedMax) : shown
}

/** Characters that end a line, control a terminal, change the direction of text, or do not show. */
export const controls = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu

export const escapeOf = (character: string): string => `\\u{${character.codePointAt(0)?.toString(16)}}`

/** For users' texts, which end up in logs and terminals. A standard emoji stays whole, because its joiners show in it. */
export const escaped = (text: string, hidden = controls): string => {
  const orEmoji = () => new RegExp(`(\\p{RGI_Emoji})|${hidden.source}`, "gv")
  return text.search(hidden) < 0 ? text : text.replace(orEmoji(), (one, emoji?: string) => emoji ?? escapeOf(one))
}

/** JSON alone escapes only the controls below U+0020. */
export const inQuotes = (text: string): string => escaped(JSON.stringify(text))

const excerptMax = 300

/** The beginning of an input that a refusal repeats. */
export const excerpt = (text: string): string => text.length <= excerptMax ? text : `${text.slice(0, excerptMax)}...`

export const shorten = (key: string): string => escaped(key.length <= 64 ? key : `${key.slice(0, 61)}...`)
