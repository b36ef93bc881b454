--- Functions that the scripts for locks and for flights share.

-- Pass constant arguments as text: printing a number takes Redis nearly as long as a call.
call = redis.call

-- R23 (monotonic clocks): a script reads the time once, and compares all deadlines with it.
stamp = call("TIME")
-- The present time as text comes from the digits of the reply. Printing the numbers would take longer.
microDigits = stamp[1] .. (#stamp[2] == 6 and stamp[2] or string.sub("00000" .. stamp[2], -6))
nowDigits = string.sub(microDigits, 1, -4)
nowMicros = microDigits + 0
now = (nowMicros - nowMicros % 1000) / 1000

-- R1 (fences as text): converts a whole number to text with all of its digits. `..` and `tostring` lose some, `%.0f`
-- takes as long as a command, and `%d` has only 32 bits on some servers.
function digitsOf(number)
  return number >= 1e9 and string.format("%d%09d", (number - number % 1e9) / 1e9, number % 1e9)
    or string.format("%d", number)
end

-- The same for a number that may come again, as the deadlines of a batch do: a script prints it only once. Like other
-- tables that most calls do without, this one is created when it is needed.
texts = nil
function text(value)
  local number = value + 0
  texts = texts or {}
  local digits = texts[number] or digitsOf(number)
  texts[number] = digits
  return digits
end

-- Converts a fence to a number. Usually it is the present time, whose digits need not be read again.
function numberOf(fence) return fence == microDigits and nowMicros or fence + 0 end

-- A process that uses a cluster ends the name of its inbox with `~`.
function isInCluster(inbox) return string.sub(inbox, -1) == "~" end

--- This item of a batch failed. `message` is the error of Redis.
---@class Failed
---@field message string

-- Returns the text of an error, of a command or of Lua.
function messageOf(thrown)
  local message = type(thrown) == "table" and thrown.err or tostring(thrown)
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
