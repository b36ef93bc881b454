--- Runs a batch of requests of one process in order. Each has its own answer, and a failure does not affect the
--- others (R8, failure isolation).
---
--- The arguments are the inbox of the process, and then groups of requests with the same terms. The keys are those of
--- all locks, in the same order.
---
--- A group is `acquire` or `leave`, the number of its requests, their tokens, and their terms. The tokens are one
--- string, because each argument takes time.
---
--- The reply is JSON: the time in milliseconds, the time in microseconds, and the answers. If all answers are `DONE`,
--- it is only the time in microseconds, as an integer (R1, fences as text). A request has one of these answers:
---
--- - `DONE`: free locks were granted, with the fence of the request or else the present time; or the only holder has
---   left, and there was no waiter.
--- - `SEND_ALONE`: the process must send the request again, with its own script.
--- - The reply of the request's own script, or the text of an error.

DONE = 1
SEND_ALONE = 0

-- R8 (failure isolation): a full Redis must grant nothing, but it lets a script continue that has already written. So
-- this checks first, with a command that changes nothing.
function isRedisFull(order)
  local reply = redis.pcall("ZADD", order, "XX", "0", "")
  return type(reply) == "table" and string.sub(reply.err, 1, 3) == "OOM"
end

--- See acquire.lua.
---@class AcquireTerms
---@field size integer the number of locks of each request
---@field notAfter integer
---@field ttlMillis integer
---@field livenessMillis integer
---@field wait boolean
---@field subscribed boolean
---@field metadata string
---@field fence digits
---@field permits digits
---@field limit digits
---@field isProven boolean
---@field delayMillis integer

--- See leave.lua.
---@class LeaveTerms
---@field size integer the number of locks of each request
---@field tombstoneUntil integer
---@field reserveMillis integer
---@field wasLost boolean

-- Whether `grantFree` may answer a request with these terms. R24 (majorities): `acquire` handles a fence from before
-- the end of the grace, and a proven one.
function isPlainAcquire(acquireTerms)
  return acquireTerms.notAfter > now and graceUntil() <= now and not acquireTerms.isProven
    and (acquireTerms.fence == "0" or graceUntil() <= acquireTerms.fence / 1000)
    and (acquireTerms.permits == acquireTerms.limit or acquireTerms.permits - acquireTerms.limit < 0)
end

-- Runs a request as its own script would, and returns its answer. It has either of the two kinds of terms.
function runGeneralPath(inbox, from, to, token, acquireTerms, leaveTerms)
  local locks, items, result = {}, {}
  for at = from, to, 2 do locks[#locks + 1] = { record = KEYS[at], order = KEYS[at + 1] } end
  if leaveTerms then
    for i = 1, #locks do
      items[i] = {
        lock = i - 1, token = token, tombstoneUntil = leaveTerms.tombstoneUntil,
        reserveMillis = leaveTerms.reserveMillis, wasLost = leaveTerms.wasLost
      }
    end
    result = { pcall(leave, locks, inbox, items) }
  else
    for i = 1, #locks do items[i] = { keys = locks[i], permits = acquireTerms.permits, limit = acquireTerms.limit } end
    result = { pcall(acquire, items, token, acquireTerms.notAfter, acquireTerms.ttlMillis, acquireTerms.livenessMillis,
      acquireTerms.wait, acquireTerms.subscribed, inbox, acquireTerms.metadata, acquireTerms.fence,
      acquireTerms.isProven, acquireTerms.delayMillis) }
  end
  events, callerInbox = nil, ""
  if not result[1] then return messageOf(result[2]) end
  result[1] = text(now)
  return result
end

---@param inbox string
---@return string
return function(inbox)
  -- A full Redis refuses the first write by itself, so only a batch with more keys than its first request (ARGV[5]
  -- locks, two keys each) needs this check.
  local isFull = false
  if #KEYS > 3 and #KEYS > 2 * ARGV[5] + 1 then isFull = isRedisFull(KEYS[2]) end

  -- `answers` has only those that are not `DONE`.
  local answers, count, at, key, generalPath = nil, 0, 2, 1, nil
  -- Up to two arguments follow the groups: see highWater.lua.
  while at + 2 <= #ARGV do
    local isLone, tokens = ARGV[at + 1] == "1", ARGV[at + 2]
    local width = isLone and #tokens or #tokens / ARGV[at + 1]
    local acquireTerms, leaveTerms, size, shortcut, ends, limit, entry, fence
    if ARGV[at] == "leave" then
      leaveTerms, at = readLeaveTerms(at + 3)
      local isPlain = isPlainRelease(leaveTerms.tombstoneUntil, leaveTerms.reserveMillis, leaveTerms.wasLost)
      size, shortcut = leaveTerms.size, isPlain and releaseSole
    else
      acquireTerms, at = readAcquireTerms(at + 3)
      size, shortcut = acquireTerms.size, not isFull and isPlainAcquire(acquireTerms) and grantFree
      local delayMillis = acquireTerms.delayMillis
      ends, limit = now + acquireTerms.ttlMillis + delayMillis, acquireTerms.limit
      fence = acquireTerms.fence == "0" and microDigits or acquireTerms.fence
      local about = limit .. formatOwner(acquireTerms.subscribed, delayMillis, inbox, acquireTerms.metadata)
      entry = formatEntry(ends, fence, acquireTerms.permits, about)
    end
    local from = 1
    while from <= #tokens do
      local token = isLone and tokens or string.sub(tokens, from, from + width - 1)
      local lastKey, answer = key + 2 * size - 1, isFull and acquireTerms and SEND_ALONE
      if shortcut then
        local ok, result, _, errors = pcall(shortcut, KEYS, key, lastKey, token, ends, limit, entry, fence)
        if not ok then
          answer = messageOf(result)
        elseif errors then
          answer = { text(now), releasedReplies(key, lastKey, errors) }
        else
          answer = result and DONE
        end
      end
      if not answer then
        -- The generator defines the many functions of the general path here, so only once, and only if they are needed.
        if not generalPath then generalPath = runGeneralPath end
        answer = generalPath(inbox, key, lastKey, token, acquireTerms, leaveTerms)
      end
      from, key, count = from + width, lastKey + 1, count + 1
      if answer ~= DONE then
        answers = answers or {}
        answers[count] = answer
      end
    end
  end
  ---@rare
  if pinsKey then withPins() end
  if not answers then return nowMicros end
  for i = 1, count do answers[i] = answers[i] or DONE end
  return cjson.encode({ text(now), microDigits, answers })
end
