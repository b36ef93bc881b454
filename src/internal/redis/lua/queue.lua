--- Shortcuts for a lock that has a queue: one more waiter, and the handoff to the first. They read the record that
--- lock.lua describes. `found` is a reply with its fields #, #1 and that of the token.

-- Checks that the lock has one permit and a holder, and that nothing has expired. Returns the fields of # that can
-- change, and the end, the fence and the metadata of the lease; or nothing.
function readHeld(found)
  local sweepAt, till, last, place, holder = string.match(found[1] or "", "^2 (%d+) 0 1 (%d+) (%d+) (%d+) (.*)$")
  -- R48: a lease with a delay does not match.
  local ends, fence, metadata = string.match(sweepAt and found[2] or "", "^(%d+) (%d+) 1 %d+ %d %S+ (.*)$")
  if not ends or ends - now <= 0 or sweepAt - now <= 0 then return nil end
  return sweepAt, till, last, place, holder, ends, fence, metadata
end

-- Queues a new waiter behind other waiters. Returns the answer, or nothing.
function queueBehind(claim, token, livenessMillis, about, found)
  local sweepAt, till, last, place, holder, ends, fence, metadata = readHeld(found)
  local dies, keys = now + livenessMillis, claim.keys
  if not ends or found[3] or holder == token or claim.limit ~= "1" or dies + DAY > till + 0 then return nil end
  place = text(place + 1)
  local rank = call("ZCOUNT", keys.order, "0", "(" .. place)
  if rank == 0 then return nil end
  local diesDigits = text(dies)
  if dies < sweepAt + 0 then sweepAt = diesDigits end
  call("ZADD", keys.order, place, token)
  call("HSET", keys.record, "#", "2 " .. sweepAt .. " 0 1 " .. till .. " " .. last .. " " .. place .. " " .. holder,
    token, "w " .. diesDigits .. " " .. place .. " " .. claim.permits .. " 1" .. about)
  return { "Waiting", livenessMillis, last, rank, ends - now, fence, metadata }
end

-- Releases the lock and grants it to the first waiter, who must be alive and subscribed, with no delay (R48). It
-- writes what `leaveLock` and `settleLock` would. Returns the replies, or nothing.
function handOff(keys, inbox, token, found)
  local sweepAt, till, last, place, holder = readHeld(found)
  if holder ~= token or shutUntil > now then return nil end
  local next, score = unpack(redis.pcall("ZRANGE", keys.order, "0", "0", "WITHSCORES"))
  -- R44: a script that stopped halfway can have left the holder itself in the queue, with its entry as a waiter.
  local entry = next and next ~= token and score - LEASES < 0 and redis.pcall("HGET", keys.record, next)
  local dies, about, its = string.match(type(entry) == "string" and entry or "", "^w (%d+) %d+( 1 %d+ 1 (%S+) .*)$")
  if not dies or dies - now <= 0 or dies + DAY > till + 0 or its ~= inbox and not isReachable(its) then return nil end
  local fence = last - nowMicros < 0 and microDigits or text(last + 1)
  call("HDEL", keys.record, "#1", token)
  local state = "2 " .. sweepAt .. " 0 1 " .. till .. " " .. fence .. " " .. place .. " " .. next
  call("HSET", keys.record, "#", state, "#1", dies .. " " .. fence .. about)
  call("ZREM", keys.order, next)
  local replies = { { "Holder" } }
  leaver = inbox
  tellToken(its, "granted", next, fence)
  publishTold(replies)
  return replies
end
