/** Counts the requests that the library sent to a server, by purpose. */
import { wrap } from "../../../src/internal/redis/connection/tags.js"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import type { Body } from "../../support/redisSpy.js"
import { watchCommands } from "../../support/redisSpy.js"

/** MONITOR escapes line breaks and backslashes. */
const asShown = (lua: string): string => lua.replaceAll("\\", "\\\\").replaceAll("\n", "\\n")

const names = new Map(
  [
    ...[Lua.acquire, Lua.leave, Lua.refresh, Lua.lower, Lua.raiseFence, Lua.inspect, Lua.run, Lua.runReads],
    ...[Lua.join, Lua.refreshFlights, Lua.finish, Lua.leaveFlight, Lua.fetch, Lua.readCached, Lua.refuse],
    ...[Lua.confirm, Lua.withdraw, Lua.recheck, Lua.cancelFlight, Lua.relay]
  ].flatMap(({ lua, name, sha }) => [[sha, name], [asShown(wrap(lua)), name]] as const)
)

/** The requests of a command: a call of run.lua has several. */
const requestsOf = (
  command: string,
  [script = "", keys = "0", ...args]: ReadonlyArray<string>
): ReadonlyArray<readonly [name: string, count: number]> => {
  const name = command.startsWith("eval") ? names.get(script) ?? command : command
  if (name === "look") return [["inspect", 1]]
  // A refresh without items only continues the work that another call could not finish.
  if (name === "refresh" && args[Number(keys) + 1] === "[]") return [["settle", 1]]
  if (name !== "run") return [[name, 1]]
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
