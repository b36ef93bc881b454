/** The scalar types of the annotations, and the code that converts them in TypeScript and in Lua. */
const same = (value) => value

/** `pack` and `unpack` convert a standalone argument. `inJson` converts a value inside a list. */
export const scalars = {
  // Rounded up, so that a lease is never shorter than requested.
  integer: {
    ts: "number",
    read: "Binding.toWhole",
    pack: (value) => `Math.ceil(${value})`,
    // Faster than `tonumber`, which reads the digits twice.
    unpack: (arg) => `${arg}+0`,
    inJson: (value) => `Math.ceil(${value})`
  },
  // An integer that Lua keeps as a string. Formatting a number takes Lua as long as one Redis command.
  digits: {
    ts: "number",
    pack: (value) => `Math.ceil(${value})`,
    unpack: same,
    inJson: (value) => `String(Math.ceil(${value}))`
  },
  string: { ts: "string", read: "Binding.toText", pack: same, unpack: same, inJson: same },
  // A string that may be long.
  payload: { ts: "string", read: "Binding.toText", pack: same, unpack: same },
  boolean: {
    ts: "boolean",
    read: "Binding.toBoolean",
    pack: (value) => `${value} ? 1 : 0`,
    unpack: (arg) => `${arg} == "1"`,
    inJson: same
  }
}
