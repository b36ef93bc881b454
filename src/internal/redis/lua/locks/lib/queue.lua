--- Shortcuts for a lock that has a queue: one more waiter, and the handoff to the first. They read the record that
--- lock.lua describes. `found` is a reply with its fields # and #1, and for a waiter that of its token.

-- Checks that the lock has one permit and a holder, and that nothing has expired. Returns the fields of # that can
-- change, and the end, the fence and the metadata of the lease; or nothing.
function readHeld(found)
  local sweepAt, till, last, place, holder = string.match(found[1] or "", "^2 (%d+) 0 1 (%d+) (%d+) (%d+) (.*)$")
  -- R48 (lock delay): a lease with a delay does not match.
  local ends, fence, metadata = string.match(sweepAt and found[2] or "", "^(%d+) (%d+) 1 %d+ %d %S+ (.*)$")
  if not ends or ends - now <= 0 or sweepAt - now <= 0 then return nil end
  return sweepAt, till, last, place, holder, ends, fence, metadata
end

-- Queues a new waiter behind other waiters. Returns the answer, or nothing.
function queueBehind(claim, token, livenessMillis, owner, found)
  local sweepAt, till, last, place, holder, ends, fence, metadata = readHeld(found)
  local aliveUntil, keys = now + livenessMillis, claim.keys
  if not ends or found[3] or holder == token or claim.limit ~= "1" then return nil end
  if not lastsFor(till, aliveUntil) then return nil end
  place = text(place + 1)
  local rank = call("ZCOUNT", keys.order, "0", "(" .. place)
  if rank == 0 then return nil end
  local aliveDigits = text(aliveUntil)
  if aliveUntil < sweepAt + 0 then sweepAt = aliveDigits end
  call("ZADD", keys.order, place, token)
  call("HSET", keys.record, "#", "2 " .. sweepAt .. " 0 1 " .. till .. " " .. last .. " " .. place .. " " .. holder,
    token, "w " .. aliveDigits .. " " .. place .. " " .. claim.permits .. " 1" .. owner)
  return { "Waiting", livenessMillis, last, rank, ends - now, fence, metadata }
end

-- Releases the lock and grants it to the first waiter, who must be alive and subscribed, with no delay (R48, lock
-- delay). It writes what `leaveLock` and `settleLock` would. Returns the replies, or nothing.
function handOff(keys, inbox, token, found)
  local sweepAt, till, last, place, holder = readHeld(found)
  if holder ~= token or graceUntil() > now then return nil end
  local next, score = unpack(redis.pcall("ZRANGE", keys.order, "0", "0", "WITHSCORES"))
  -- R44 (expiries first): a script that stopped halfway can have left the holder itself in the queue, with its entry as
  -- a waiter.
  local entry = next and next ~= token and score - LEASES < 0 and redis.pcall("HGET", keys.record, next)
  local aliveUntil, about, itsInbox =
    string.match(type(entry) == "string" and entry or "", "^w (%d+) %d+( 1 %d+ 1 (%S+) .*)$")
  if not aliveUntil or aliveUntil - now <= 0 then return nil end
  if itsInbox ~= inbox and not isReachable(itsInbox) then return nil end
  local fence = last - nowMicros < 0 and microDigits or text(last + 1)
  if not prepareGrant(till, aliveUntil, fence) then return nil end
  call("HDEL", keys.record, "#1", token)
  local state = "2 " .. sweepAt .. " 0 1 " .. till .. " " .. fence .. " " .. place .. " " .. next
  call("HSET", keys.record, "#", state, "#1", aliveUntil .. " " .. fence .. about)
  call("ZREM", keys.order, next)
  local replies = { { "Holder" } }
  callerInbox = inbox
  addEvent(itsInbox, "granted", next, fence)
  publishEvents(replies)
  return replies
end
