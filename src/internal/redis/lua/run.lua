--- Carries out several requests of one process in order. Each has its own answer, and a failure does not affect the
--- others (R8).
---
--- The arguments are the inbox of the process, and then groups of requests with the same terms. The keys are those of
--- all locks, in the same order.
---
--- - `acquire count tokens size notAfter ttlMillis livenessMillis wait subscribed metadata fence permits limit`
--- - `leave count tokens size time`
---
--- The tokens of a group are one string, because each argument takes time. Each request is for `size` different locks.
---
--- The reply is JSON: the time in milliseconds, the time in microseconds, and the answers. If all answers are 1, it is
--- only the time in microseconds, as an integer (R1). The answer to a request is one of these:
---
--- - 1: free locks were granted, with the fence of the request or else the present time; or the only holder has left,
---   and there was no waiter.
--- - 0: the process must send the request again, in a call of its own.
--- - The reply of the request's own script, or the text of an error.

-- R8: a full Redis must grant nothing, but it lets a script continue that has already written. So this checks first,
-- with a command that changes nothing.
function isRedisFull(order)
  local asked = redis.pcall("ZADD", order, "XX", "0", "")
  return type(asked) == "table" and string.sub(asked.err, 1, 3) == "OOM"
end

---@param inbox string
---@return string
return function(inbox)
  -- A single request follows no write, so Redis itself refuses it.
  local isFull = false
  if #KEYS > 2 * ARGV[5] + 1 then isFull = isRedisFull(KEYS[2]) end

  -- Creating the functions of a lock takes long, so they are created when a request needs them.
  local carryOut
  local function prepare()
    return function(key, size, token, isLeave, terms)
      local locks, items = { firstKey = key }, {}
      local result
      for i = 1, size do locks[i] = { record = KEYS[key + 2 * i - 2], order = KEYS[key + 2 * i - 1] } end
      if isLeave then
        for i = 1, #locks do items[i] = { lock = i - 1, token = token, time = tonumber(ARGV[terms]) } end
        result = { pcall(leave, locks, inbox, items) }
      elseif isFull then
        return 0
      else
        local notAfter, ttl, liveness, wait, subscribed, metadata, fence, permits, limit =
          unpack(ARGV, terms, terms + 8)
        for i = 1, #locks do items[i] = { keys = locks[i], permits = permits, limit = limit } end
        result = { pcall(acquire, items, token, tonumber(notAfter), tonumber(ttl), tonumber(liveness), wait == "1",
          subscribed, inbox, metadata, fence) }
      end
      told, leaver = {}, ""
      if not result[1] then return wordsOf(result[2]) end
      result[1] = nowDigits
      return result
    end
  end

  local others, count, at, key = nil, 0, 2, 1
  while at < #ARGV do
    local isLeave, tokens, size, terms = ARGV[at] == "leave", ARGV[at + 2], ARGV[at + 3] + 0, at + 4
    local width, fence, least, shortcut, ends, limit, entry = #tokens / ARGV[at + 1], microDigits, nowMicros
    at = at + (isLeave and 5 or 13)
    if not isLeave then
      local notAfter, ttl, _, _, subscribed, metadata, asked, permits = unpack(ARGV, terms, terms + 7)
      limit = ARGV[terms + 8]
      if asked ~= "0" then fence, least = asked, asked + 0 end
      -- R24: `acquire` handles a fence from before the end of the grace, and one below 0.
      local isPlain = shutUntil <= least / 1000 and (permits == limit or limit - permits > 0)
      if isPlain and notAfter - now > 0 and shutUntil <= now and not isFull then
        ends = now + ttl
        if #subscribed > 1 then ends = ends + string.sub(subscribed, 3) end
        entry = text(ends) .. " " .. fence .. " " .. permits .. " " .. limit .. " " .. subscribed .. " " .. inbox
          .. " " .. metadata
        if size > 1 then shortcut = holdSeveral else shortcut = holdOne end
      end
    elseif ARGV[terms] == "0" then
      if size > 1 then shortcut = leaveSeveral else shortcut = leaveOne end
    end
    for from = 1, #tokens, width do
      local token, answer = string.sub(tokens, from, from + width - 1), nil
      if shortcut then
        local ok, result, replies = pcall(shortcut, key, size, token, ends, limit, entry, fence, least)
        answer = not ok and wordsOf(result) or result and 1 or replies and { nowDigits, replies }
      end
      if not answer then
        carryOut = carryOut or prepare()
        answer = carryOut(key, size, token, isLeave, terms)
      end
      count, key = count + 1, key + 2 * size
      if answer ~= 1 then
        others = others or {}
        others[count] = answer
      end
    end
  end
  if not others then return nowMicros end
  local answers = {}
  for i = 1, count do answers[i] = others[i] or 1 end
  return cjson.encode({ nowDigits, microDigits, answers })
end
