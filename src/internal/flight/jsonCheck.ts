/**
 * Finds values that JSON would change silently. `JSON.stringify` turns a `Map` into `{}` and a `Date` into text, and it
 * leaves out getters.
 *
 * Allowed are null, booleans, strings, finite numbers, and arrays and objects of these. A class can add nothing but
 * fields, so Effect's `Data` is allowed. JSON still makes three changes: -0 becomes 0, fields that are undefined or hidden
 * disappear, and objects lose their class.
 */

/** A value that is not JSON, with the keys that lead to it. The innermost key comes first. */
interface Flaw {
  readonly message: string
  readonly path: Array<string | number>
}

const flaw = (message: string): Flaw => ({ message, path: [] })

/** Explains why a value is not JSON, such as `$.user.photo is an instance of Uint8Array, which is not JSON`. */
export const whyNotJson = (value: unknown): string | undefined => {
  const found = flawOf(value, [])
  return found && `$${found.path.reverse().map(pathSegment).join("")} ${found.message}`
}

const pathSegment = (key: string | number): string =>
  typeof key === "number" ? `[${key}]` : /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`

const flawOf = (value: unknown, parents: Array<object>): Flaw | undefined => {
  switch (typeof value) {
    case "string":
    case "boolean":
    case "undefined":
      return undefined
    case "number":
      return Number.isFinite(value) ? undefined : flaw(`is ${value}, which is not JSON`)
    case "object":
      return value === null ? undefined : flawOfObject(value, parents)
    default:
      return flaw(`is a ${typeof value}, which is not JSON`)
  }
}

const flawOfObject = (value: object, parents: Array<object>): Flaw | undefined => {
  if (parents.includes(value)) {
    return flaw("is an object that contains itself (a circular reference), which is not JSON")
  }
  if (!isPlainPrototype(Object.getPrototypeOf(value), Array.isArray(value))) {
    return flaw(`is ${kindOf(value)}, which is not JSON`)
  }
  parents.push(value)
  const found = Array.isArray(value) ? flawOfArray(value, parents) : flawOfFields(value, parents)
  parents.pop()
  return found
}

const flawOfArray = (values: ReadonlyArray<unknown>, parents: Array<object>): Flaw | undefined => {
  for (let i = 0; i < values.length; i++) {
    const found = values[i] === undefined
      ? flaw("is undefined in an array, which is not JSON")
      : flawOf(values[i], parents)
    if (found !== undefined) return inside(i, found)
  }
  // Database drivers add properties to their rows that are not enumerable. These are not data.
  return Object.keys(values).length === values.length
    ? undefined
    : flaw("has properties beside its elements, which JSON leaves out")
}

const flawOfFields = (fields: object, parents: Array<object>): Flaw | undefined => {
  const keys = Object.keys(fields)
  const hidden = Reflect.ownKeys(fields).length === keys.length ? undefined : flawOfHidden(fields)
  if (hidden !== undefined) return hidden
  for (const key of keys) {
    const found = flawOf(Reflect.get(fields, key), parents)
    if (found !== undefined) return inside(key, found)
  }
  return undefined
}

const inspectSymbol = Symbol.for("nodejs.util.inspect.custom")

/** API clients hide a request id or the raw response in their answers. That is not data, but an enumerable symbol can be. */
const flawOfHidden = (fields: object): Flaw | undefined => {
  if (typeof Reflect.get(fields, "toJSON") === "function") {
    return inside("toJSON", flaw("is a function, which is not JSON"))
  }
  const symbols = Object.getOwnPropertySymbols(fields)
    .filter((symbol) => symbol !== inspectSymbol && Object.getOwnPropertyDescriptor(fields, symbol)?.enumerable)
  return symbols.length === 0
    ? undefined
    : flaw(`has properties that are symbols, which JSON leaves out: ${symbols.map(String).join(", ")}`)
}

const inside = (key: string | number, found: Flaw): Flaw => {
  found.path.push(key)
  return found
}

/** Whether the prototype adds no getter, method or `toJSON`. Symbols do not count, because they are not data. */
const isPlainPrototype = (prototype: object | null, isArray: boolean): boolean =>
  prototype === null || prototype === Object.prototype ||
  (isArray ? Array.isArray(prototype) : isObjectPrototype(prototype)) ||
  (Object.getOwnPropertyNames(prototype).every((name) => name === "constructor") &&
    isPlainPrototype(Object.getPrototypeOf(prototype), isArray))

/** `Object.prototype` of another realm, such as that of a value from `fetch` in a test with its own realm. */
const isObjectPrototype = (prototype: object): boolean =>
  Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, "hasOwnProperty")

const kindOf = (value: object): string => {
  const name: unknown = value.constructor?.name
  return typeof name === "string" && name !== "" && name !== "Object"
    ? `an instance of ${name}`
    : "an object with properties that are not its own"
}
