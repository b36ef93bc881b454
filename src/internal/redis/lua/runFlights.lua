--- Runs a batch of requests of one process for flights in order, as run.lua does for locks.
---
--- The arguments are the inbox and the metadata of the process, and then groups of requests with the same terms. The
--- keys are those of all flights, in the same order.
---
--- - `join count tokens notAfter ttlMillis gaveUp keepMillis`
--- - `finish count tokens notAfter retentionMillis keepMillis payload`
---
--- The reply is the time in milliseconds, and the answers. It is JSON, unless an answer has a payload. The answer to a
--- request is one of these:
---
--- - 1: the token leads a flight that has no followers, or the flight has ended with this outcome.
--- - 0: the process must send the request again, with its own script.
--- - The reply of the request's own script, or the text of an error.
---@param inbox string
---@param metadata string
---@return string
return function(inbox, metadata)
  local isFull, answers, hasPayload, at, key = isRedisFull(KEYS[2]), {}, false, 3, 1
  local function answerOf(ok, kind, first, second)
    if not ok then return messageOf(kind) end
    if kind == "Accepted" or kind == "Leads" and second == 0 then return 1 end
    hasPayload = hasPayload or kind == "Outcome" or kind == "Cached"
    return { nowDigits, kind, first, second }
  end
  -- One table is reused for all flights. `millis, third, fourth` are `ttlMillis, gaveUp, keepMillis` for a join, and
  -- `retentionMillis, keepMillis, payload` for a finish.
  local flight = {}
  while at < #ARGV do
    local isJoin, tokens, notAfter, millis, third, fourth = ARGV[at] == "join", unpack(ARGV, at + 2, at + 6)
    local width, keepMillis = #tokens / ARGV[at + 1], tonumber(isJoin and fourth or third)
    millis = tonumber(millis)
    for from = 1, #tokens, width do
      flight.state, flight.followers, flight.marks, flight.outcomes = unpack(KEYS, key, key + 3)
      local token, answer = string.sub(tokens, from, from + width - 1), 0
      if not isJoin then
        answer = answerOf(pcall(finish, flight, token, tonumber(notAfter), millis, keepMillis, fourth))
        messages = {}
      elseif not isFull then
        answer = answerOf(pcall(join, flight, token, millis, notAfter, inbox, third, keepMillis, metadata))
      end
      answers[#answers + 1] = answer
      key = key + 4
    end
    at = at + 7
  end
  return hasPayload and { nowDigits, answers } or cjson.encode({ nowDigits, answers })
end
