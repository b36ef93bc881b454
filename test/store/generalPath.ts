/** The reference for a shortcut: today's script without it. An earlier release would share the shortcut's mistakes. */
import assert from "node:assert/strict"

/** The script in which each named function always declines, by returning the given Lua values. */
export const without = <S extends { readonly lua: string }>(script: S, shortcuts: Record<string, string>): S => {
  let { lua } = script
  for (const [name, declined] of Object.entries(shortcuts)) {
    // The generator can define a function once in each block that needs it.
    const definitions = new RegExp(`function ${name}\\(.*?\\)`, "g")
    assert(lua.search(definitions) >= 0, `The script does not define ${name}, so it would be compared with itself`)
    lua = lua.replaceAll(definitions, `$& do return ${declined} end`)
  }
  return { ...script, lua }
}
