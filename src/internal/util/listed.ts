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

/** Keys and metadata can come from users, and messages end up in logs and terminals. */
export const escaped = (text: string): string =>
  text.replace(/\p{Cc}/gu, (character) => `\\u{${character.charCodeAt(0).toString(16)}}`)

export const shorten = (key: string): string => escaped(key.length <= 64 ? key : `${key.slice(0, 61)}...`)
