/** Counts the requests that the library sent to a server, by purpose. */
import * as Lua from "../../src/internal/redis/lua/generated.js"
import type { Body } from "../support/redisSpy.js"
import { watchCommands } from "../support/redisSpy.js"

const names = new Map([
  [Lua.look.sha, "inspect"],
  ...[Lua.acquire, Lua.leave, Lua.refresh, Lua.lower, Lua.raise].map(({ name, sha }) => [sha, name] as const),
  ...[Lua.join, Lua.refreshFlights, Lua.finish, Lua.leaveFlight, Lua.fetch, Lua.refuse]
    .map(({ name, sha }) => [sha, name] as const)
])

/** A refresh without items only continues the work that another call could not finish, so it counts as "settle". */
const nameOf = (command: string, [sha = "", keys = "0", ...args]: ReadonlyArray<string>): string => {
  const name = command === "evalsha" ? names.get(sha) ?? command : command
  return name === "refresh" && args[Number(keys) + 1] === "[]" ? "settle" : name
}

/** The requests of a command: a call of run.lua has several. */
const requestsOf = (
  command: string,
  args: ReadonlyArray<string>
): ReadonlyArray<readonly [name: string, count: number]> => {
  if (command !== "evalsha" || args[0] !== Lua.run.sha) return [[nameOf(command, args), 1]]
  return args.flatMap((arg, i) => arg === "acquire" || arg === "leave" ? [[arg, Number(args[i + 1])] as const] : [])
}

/** The number of requests by command or script name. "message" counts the messages that scripts published. */
export type Asked = Partial<Record<string, number>>

/** Counts requests exactly with MONITOR while the body runs. Of the calls inside scripts, only PUBLISH counts. */
export const watchAsked = async <A>(
  url: string,
  body: Body<A>
): Promise<{ readonly value: A; readonly asked: Asked }> => {
  const { seen, value } = await watchCommands(url, body)
  const asked: Record<string, number> = {}
  for (const { args, command, source } of seen) {
    if (source !== "lua") {
      for (const [what, count] of requestsOf(command, args)) asked[what] = (asked[what] ?? 0) + count
    } else if (command === "publish") asked["message"] = (asked["message"] ?? 0) + 1
  }
  return { value, asked }
}

/** Drops pings and refreshes. Their number depends on time, not on the number of locks. */
export const withoutHeartbeats = ({ ping: _ping, refresh: _refresh, ...rest }: Asked): Asked => rest
