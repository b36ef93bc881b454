/** Shortens JSON without changing its shape: long strings are cut, and entries that no longer fit are dropped. */

const lengthOf = (json: unknown): number => JSON.stringify(json).length

/** Enough for any number, or for a few words. */
const roomMin = 32

/** `room` limits the length of the JSON text. The fields named in `first` are served first, and then the shortest. */
export const truncateJson = (json: unknown, room: number, first: ReadonlyArray<string>): unknown => {
  if (lengthOf(json) <= room) return json
  if (typeof json === "string") return truncateText(json.slice(0, room), room)
  const isArray = Array.isArray(json)
  const entries = Object.entries(Object(json)).map(([name, value]) => {
    const overhead = isArray ? ",".length : lengthOf(name) + ":,".length
    const length = lengthOf(value)
    return { name, value, overhead, length, rank: first.includes(name) ? first.indexOf(name) : first.length + length }
  })
  if (!isArray) entries.sort((a, b) => a.rank - b.rank)

  const kept: Array<readonly [string, unknown]> = []
  let left = room - "{}".length
  let othersNeed = entries.reduce((sum, { length, overhead }) => sum + overhead + length, 0)
  for (const { length, name, overhead, value } of entries) {
    othersNeed -= overhead + length
    left -= overhead
    // An entry leaves the later ones what they need, but at most half of the room.
    const share = left - Math.min(othersNeed, left / 2)
    if (share < Math.min(length, roomMin)) break
    const truncated = truncateJson(value, share, first)
    kept.push([name, truncated])
    left -= lengthOf(truncated)
  }
  return isArray ? kept.map(([, value]) => value) : Object.fromEntries(kept)
}

/** Escapes make a text longer in JSON, so one cut may not be enough. */
const truncateText = (text: string, room: number): string => {
  const length = lengthOf(`${text}...`)
  return length <= room ? `${text}...` : truncateText(text.slice(0, text.length * room / length), room)
}
