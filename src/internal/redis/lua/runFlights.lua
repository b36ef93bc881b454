--- Carries out several requests of one process for flights in order, as run.lua does it for locks.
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
--- - 0: the process must send the request again, in a call of its own.
--- - The reply of the request's own script, or the text of an error.
---@param inbox string
---@param metadata string
---@return string
return function(inbox, metadata)
  local isFull, answers, hasPayload, at, key = isRedisFull(KEYS[2]), {}, false, 3, 1
  while at < #ARGV do
    local isJoin, tokens, notAfter, millis, third, fourth = ARGV[at] == "join", unpack(ARGV, at + 2, at + 6)
    local width = #tokens / ARGV[at + 1]
    for from = 1, #tokens, width do
      local flight = { state = KEYS[key], followers = KEYS[key + 1], marks = KEYS[key + 2], outcomes = KEYS[key + 3] }
      local token, reply = string.sub(tokens, from, from + width - 1), nil
      if not isJoin then
        reply = { pcall(finish, flight, token, tonumber(notAfter), tonumber(millis), tonumber(third), fourth) }
      elseif not isFull then
        reply = { pcall(join, flight, token, tonumber(millis), notAfter, inbox, third, tonumber(fourth), metadata) }
      end
      outbox = {}
      local ok, kind, _, followers = unpack(reply or {})
      if not reply then
        reply = 0
      elseif not ok then
        reply = wordsOf(kind)
      elseif kind == "Accepted" or kind == "Leads" and followers == 0 then
        reply = 1
      else
        reply[1], hasPayload = nowDigits, hasPayload or kind == "Outcome" or kind == "Kept"
      end
      answers[#answers + 1] = reply
      key = key + 4
    end
    at = at + 7
  end
  return hasPayload and { nowDigits, answers } or cjson.encode({ nowDigits, answers })
end
