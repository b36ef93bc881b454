--- See join.lua.
---@class JoinTerms
---@field notAfter digits
---@field ttlMillis integer
---@field replaces string
---@field keepMillis integer
---@field acceptsFailure boolean
---@field rejects string

--- See finish.lua.
---@class FinishTerms
---@field notAfter integer
---@field retentionMillis integer
---@field keepMillis integer
---@field staleMillis integer
---@field isFailure boolean
---@field endsCache boolean
---@field endedAt integer
---@field payload payload

--- Runs a batch of requests of one process for flights in order, as run.lua does for locks.
---
--- The arguments are the inbox and the metadata of the process, and then groups of requests with the same terms. The
--- keys are those of all flights, in the same order. A group begins with `join` or `finish`.
---
--- The reply is the time in milliseconds, and the answers. It is JSON, unless an answer has a payload. The answer to a
--- request is one of these:
---
--- - 1: the token leads a flight that has no followers and is not forgotten, or the flight has ended with this outcome.
--- - 0: the process must send the request again, with its own script.
--- - The reply of the request's own script, or the text of an error.
---@param inbox string
---@param metadata string
---@return string
return function(inbox, metadata)
  local isFull, answers, hasPayload, at, key = isRedisFull(KEYS[2]), {}, false, 3, 1
  local function answerOf(ok, kind, first, second, third)
    if not ok then return messageOf(kind) end
    if kind == "Accepted" or kind == "Leads" and second == 0 and third == 0 then return 1 end
    hasPayload = hasPayload or kind == "Outcome" or kind == "Cached"
    return { nowDigits, kind, first, second, third }
  end
  -- One table is reused for all flights. It is cheaper to create with its fields than to let it grow.
  local flight = {
    state = "", followers = "", expiries = "", outcomes = "",
    leader = false, ends = 0, cached = false, cancelled = false, forgottenAt = false, till = 0
  }

  -- The generator defines a shared function in the branch that uses it, so a batch defines only what it needs, once.
  local runJoin, runFinish, joinTerms, finishTerms
  while at < #ARGV do
    local tokens, width = ARGV[at + 2], #ARGV[at + 2] / ARGV[at + 1]
    local runRequest
    if ARGV[at] == "join" then
      if not runJoin then
        runJoin = function(token)
          if isFull then return 0 end
          return answerOf(pcall(join, flight, token, joinTerms.ttlMillis, joinTerms.notAfter, inbox, joinTerms.replaces,
            joinTerms.keepMillis, joinTerms.acceptsFailure, joinTerms.rejects, metadata))
        end
      end
      runRequest, joinTerms, at = runJoin, readJoinTerms(at + 3)
    else
      if not runFinish then
        runFinish = function(token)
          messages = {}
          return answerOf(pcall(finish, flight, token, finishTerms.notAfter, finishTerms.retentionMillis,
            finishTerms.keepMillis, finishTerms.staleMillis, finishTerms.isFailure, finishTerms.endsCache,
            finishTerms.endedAt, finishTerms.payload))
        end
      end
      runRequest, finishTerms, at = runFinish, readFinishTerms(at + 3)
    end
    for from = 1, #tokens, width do
      flight.state, flight.followers, flight.expiries, flight.outcomes = unpack(KEYS, key, key + 3)
      answers[#answers + 1] = runRequest(string.sub(tokens, from, from + width - 1))
      key = key + 4
    end
  end
  return hasPayload and { nowDigits, answers } or cjson.encode({ nowDigits, answers })
end
