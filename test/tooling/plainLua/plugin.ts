import * as path from "node:path"
import type { Plugin } from "vitest/config"
import { readSources } from "../../../scripts/lua/contract.mjs"
import { typescriptOf } from "../../../scripts/lua/typescript.mjs"

/**
 * Gives a project the Lua scripts without optimisations in place of generated.ts. They are compiled when a test imports
 * them and never written to disk, so they cannot end up in a package.
 */
export const plainLuaPlugin: Plugin = {
  name: "plain-lua",
  enforce: "pre",
  load: (id) =>
    id.endsWith("/src/internal/redis/lua/generated.ts")
      ? typescriptOf(readSources(path.dirname(id), { optimise: false }))
      : undefined
}
