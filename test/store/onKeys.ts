/**
 * Runs the scripts with a clock, subscribers and messages that are Redis keys of the test. All expiries are absolute, so a
 * script can run at any time, and its answers and keys can be compared.
 */

/**
 * The keys: a list of seconds and microseconds; a set of inboxes; a list of inbox, message, inbox, message and so on.
 */
export interface Names {
  readonly clock: string
  readonly ears: string
  readonly log: string
}

export const onKeys = (lua: string, { clock, ears, log }: Names): string =>
  `local server = redis
local function asPlayed(call, command, ...)
  if command == "TIME" then return server.call("LRANGE", "${clock}", 0, 1) end
  if command == "PUBLISH" then
    local told = server.pcall("RPUSH", "${log}", ...)
    if type(told) == "number" then return told end
    -- A full server refuses the log, but would publish.
    return string.find(told.err, "^OOM") and 1 or call("RPUSH", "${log}", ...)
  end
  if command ~= "PUBSUB" then return call(command, ...) end
  local _, inbox = ...
  return { inbox, server.call("SISMEMBER", "${ears}", inbox) }
end
local redis = {
  call = function(...) return asPlayed(server.call, ...) end,
  pcall = function(...) return asPlayed(server.pcall, ...) end
}
${lua}`
