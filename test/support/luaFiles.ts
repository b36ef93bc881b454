/** Errors and mutations name a Lua file without its folder. */
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { luaFilesIn } from "../../scripts/lua/contract.mjs"

export const luaFolder = fileURLToPath(new URL("../../src/internal/redis/lua", import.meta.url))

export const luaFiles: ReadonlyArray<string> = luaFilesIn(luaFolder)

export const luaFileNamed = (name: string): string => {
  const found = luaFiles.find((file) => path.basename(file) === name)
  if (found === undefined) throw new Error(`There is no Lua file "${name}"`)
  return found
}
