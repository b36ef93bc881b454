--- Functions that the scripts for locks and for flights share.

-- Pass constant arguments as text: printing a number takes Redis nearly as long as a call.
call = redis.call

-- R23 (monotonic clocks): a script reads the time once, and compares all deadlines with it.
stamp = call("TIME")
nowMicros = stamp[1] * 1000000 + stamp[2]
now = (nowMicros - nowMicros % 1000) / 1000

-- The requests of a batch have the same deadlines, so a script prints each number once.
texts = {}

-- R1 (fences as text): converts a number to text with all of its digits. `..` and `tostring` lose some.
function text(number)
  local digits = texts[number] or string.format("%.0f", number)
  texts[number] = digits
  return digits
end

-- The present time as text, from the digits of the reply. Converting the numbers would take longer.
microDigits = stamp[1] .. string.sub("00000" .. stamp[2], -6)
nowDigits = string.sub(microDigits, 1, -4)

-- A process that uses a cluster ends the name of its inbox with `~`.
function isInCluster(inbox) return string.sub(inbox, -1) == "~" end

--- This item of a batch failed. `message` is the error of Redis.
---@class Failed
---@field message string

-- Returns the text of an error, of a command or of Lua.
function messageOf(error)
  local message = type(error) == "table" and error.err or tostring(error)
  -- R40 (primaries only): on a replica the whole script must fail, or the client would not look for the primary. This
  -- write is refused too, and nothing catches its error.
  if string.find(message, "READONLY ") then call("HDEL", KEYS[1], "") end
  return message
end

-- Runs one step of a batch. An error affects only that step (R8, failure isolation).
function attempt(step, ...)
  local ok, result = pcall(step, ...)
  if ok then return result end
  return { "Failed", messageOf(result) }
end
