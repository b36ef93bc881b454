/** Lists for messages. The errors import this, and can be loaded without the rest of the library. */

const listedMax = 20

/** Joins the first items for a message, and counts the others. A lock can have 1,000 keys. */
export const listed = <A>(
  items: ReadonlyArray<A>,
  show: (item: A) => string,
  separator = ", ",
  more = (count: number) => ` and ${count} more`
): string =>
  items.slice(0, listedMax).map(show).join(separator) + (items.length > listedMax ? more(items.length - listedMax) : "")
