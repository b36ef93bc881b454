/** A connection sends the text of a script once, and then its hash. These helpers treat both as the same call. */
import type { Redis } from "ioredis"
import type * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Script } from "../../src/internal/redis/lua/script.js"

/** The scripts among the exports of a generated module. */
export const scriptsOf = (generated: typeof Lua) => Object.values(generated).filter((one) => typeof one === "object")

/** Matches what a client sends to run the script. */
export const callOf = ({ lua, sha }: Script<never, unknown>) => (chunk: Buffer): boolean =>
  chunk.includes(sha) || chunk.includes(lua)

/** How many scripts the server was asked to run. */
export const scriptsRun = async (client: { readonly info: (part: string) => Promise<string> }): Promise<number> => {
  const counts = (await client.info("commandstats")).matchAll(/cmdstat_eval(?:sha)?:calls=(\d+)/g)
  return [...counts].reduce((sum, [, calls]) => sum + Number(calls), 0)
}

export interface ScriptCall {
  readonly command: string
  readonly args: ReadonlyArray<string | number>
  readonly keys: ReadonlyArray<string>
}

/** Returns a list that gets each script on data that the client is asked to run from now on. */
export const recordScripts = (client: Redis): ReadonlyArray<ScriptCall> => {
  const calls: Array<ScriptCall> = []
  for (const command of ["eval", "evalsha"]) {
    Reflect.set(client, command, (...args: ScriptCall["args"]) => {
      const keys = args.slice(2, 2 + Number(args[1])).map(String)
      if (keys.some((key) => !key.includes(":probe:"))) calls.push({ command, args, keys })
      return client.call(command, ...args)
    })
  }
  return calls
}
