-- The most arguments in one call, because Lua has a limit.
MAX_ARGUMENTS = 1000

-- Lets followers read the outcome until `readableUntil`, and notifies them. Adds their marks and entries to the lists.
function serveFollowers(flight, living, run, readableUntil, payload, marks, entries)
  local rest, ends = nowDigits .. " " .. run, text(readableUntil)
  for from = 1, #living, MAX_ARGUMENTS do
    local some = { unpack(living, from, math.min(#living, from + MAX_ARGUMENTS - 1)) }
    for i, value in ipairs(call("HMGET", flight.state, unpack(some))) do
      local hasEntry, notAfter, inbox = parseEntry(value)
      if hasEntry then
        marks[#marks + 1], marks[#marks + 2] = ends, some[i]
        entries[#entries + 1], entries[#entries + 2] = some[i], "o " .. notAfter .. " " .. rest
        addOutcomeMessage(inbox, some[i], payload)
      end
    end
    call("ZREM", flight.followers, unpack(some))
  end
end

-- Adds a message with an outcome. The payload follows the first line unchanged. As a string inside JSON it would have
-- to be escaped. JSON has no line breaks, so the first one ends the header.
function addOutcomeMessage(inbox, token, payload)
  if #payload > MAX_INLINE_BYTES then return addFlightEvent(inbox, "stored", token, nowDigits) end
  messages[#messages + 1] = { inbox, '{"v":1,"ended":["' .. token .. '","' .. nowDigits .. '"]}\n' .. payload }
end

--- The flight has ended with this outcome.
---@class Accepted

--- Another token has led since.
---@class Superseded

--- Ends the flight, and notifies the followers, which can read the payload for a while. A copy finds the mark of the
--- first command, and has the same answer (R33, late finishes).
---@param flight FlightKeys
---@param token string
---@param notAfter integer until when a copy of this command may arrive, by the server's clock
---@param retentionMillis integer
---@param keepMillis integer
---@param payload payload
---@return Accepted | Superseded
return function(flight, token, notAfter, retentionMillis, keepMillis, payload)
  local kind, joinNotAfter = openFlight(flight, token)
  if kind == "d" then return "Accepted" end
  if kind ~= "l" or flight.leader ~= token then return "Superseded" end
  if keepMillis > 0 and call("HGET", flight.state, "#unkept") == token then keepMillis = 0 end
  local expiredMarks, deadFollowers, outcomeCount = findExpired(flight)
  if #expiredMarks + #deadFollowers > 0 then sweepFlight(flight, expiredMarks, deadFollowers) end
  local living = livingFollowers(flight)
  -- R8 (failure isolation): the first write is a delete, so a full Redis accepts the writes that follow.
  call("HDEL", flight.state, "#leader", "#ends", "#ttl", "#about")

  local readableUntil = #living > 0 and now + retentionMillis or 0
  local ends = math.max(tonumber(joinNotAfter), notAfter, now + keepMillis, readableUntil)
  if ends > flight.till then extendExpiry(flight, ends) end
  local hasReaders = #living > 0 or keepMillis > 0
  if hasReaders then call("HSET", flight.outcomes, token, payload) end
  local till = text(ends)
  local marks, entries = { till, token }, { token, "d " .. joinNotAfter .. " " .. nowDigits }
  if #living > 0 then serveFollowers(flight, living, token, readableUntil, payload, marks, entries) end
  if keepMillis > 0 then call("HSET", flight.state, "#kept", token, "#keep", text(keepMillis)) end
  for from = 1, #marks, MAX_ARGUMENTS do
    local to = math.min(#marks, from + MAX_ARGUMENTS - 1)
    till = addDeadlines(flight.marks, till, unpack(marks, from, to))
    call("HSET", flight.state, unpack(entries, from, to))
  end
  -- R21 (everything expires): there is no leader and no follower any more, so the keys must last only as long as the
  -- marks.
  call("PEXPIREAT", flight.state, till)
  if hasReaders or outcomeCount > 0 then call("PEXPIREAT", flight.outcomes, till) end
  if #living > 0 then publish() end
  return "Accepted"
end
