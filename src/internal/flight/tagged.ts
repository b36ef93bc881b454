/**
 * The stored form of a result that contains a type of `builtIns.ts`.
 *
 * It is JSON in which every array begins with a tag, as in `{"at":["Date",0],"ids":["Array",1,2]}`. The program's own
 * arrays have one too, so no data can be mistaken for a tag.
 */
import { builtInByTag, builtInOf, malformed } from "./builtIns.js"

/** Expects a value that `whyNotStorable` accepts. */
export const toTagged = (value: unknown): unknown => {
  if (Array.isArray(value)) return withTag("Array", value)
  const type = builtInOf(value)
  if (type !== undefined) return withTag(type.tag, type.toParts(value))
  if (!hasFields(value)) return value
  // The spread keeps a field named `__proto__` a field, so an assignment to it cannot set the prototype.
  const fields = { ...value }
  for (const name of Object.keys(fields)) {
    // An undefined field is left out, as in any other result.
    if (fields[name] !== undefined) fields[name] = toTagged(fields[name])
  }
  return fields
}

const withTag = (tag: string, parts: ReadonlyArray<unknown>): ReadonlyArray<unknown> => {
  const tagged: Array<unknown> = [tag]
  for (let i = 0; i < parts.length; i++) tagged.push(toTagged(parts[i]))
  return tagged
}

/** Reuses the objects of the parsed JSON. Throws if it is malformed, or has a tag of a later release. */
export const fromTagged = (json: unknown): unknown => {
  if (Array.isArray(json)) {
    const parts = json.slice(1)
    for (let i = 0; i < parts.length; i++) parts[i] = fromTagged(parts[i])
    return json[0] === "Array" ? parts : (builtInByTag.get(json[0]) ?? malformed()).fromParts(parts)
  }
  if (!hasFields(json)) return json
  for (const name of Object.keys(json)) {
    if (hasFields(json[name])) json[name] = fromTagged(json[name])
  }
  return json
}

const hasFields = (value: unknown): value is Record<string, unknown> => typeof value === "object" && value !== null
