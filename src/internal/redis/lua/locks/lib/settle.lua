--- Removes expired entries, grants free permits to the queue, and notifies the new holders.

-- The most steps of one kind in one call, because Redis serves no other client meanwhile (R22, short scripts).
MAX_STEPS = 64

-- Whether an inbox has a subscriber. Asks Redis once for each inbox (R22, short scripts). If Redis refuses the command,
-- the inbox counts as reachable, because a heartbeat also brings the grant. So do inboxes on a cluster, because a
-- server there knows only its own subscribers.
reached = nil
function isReachable(inbox)
  reached = reached or {}
  if reached[inbox] == nil then
    local reply = isInCluster(inbox) or redis.pcall("PUBSUB", "NUMSUB", inbox)
    reached[inbox] = type(reply) ~= "table" or reply.err ~= nil or reply[2] > 0
  end
  return reached[inbox]
end

-- The inbox of the process that sends a leave. It gets its messages in the reply (R7, unreachable waiters).
callerInbox = ""

--- A message for the process that sent the command, in the form in which it would have been published.
---@class Told
---@field message string

-- The events to send: inbox, event, inbox, event and so on. Nil until there is one.
events = nil
function addEvent(inbox, what, token, digits)
  events = events or {}
  events[#events + 1] = inbox
  events[#events + 1] = '["' .. what .. '","' .. token .. '","' .. digits .. '"]'
end

-- Sends the events. R8 (failure isolation): this comes last, and uses pcall, so the grants stand even if it fails. An
-- inbox gets its events in one message. More than MAX_STEPS are split, because receivers drop messages that are too
-- long. Messages for `callerInbox` are added to `notes`, which only the script `leave` must pass.
-- Returns the error of Redis if it has refused a message.
function publishEvents(notes)
  if not events then return end
  local latest, boxes, refusal = {}, {}, nil
  for at = 1, #events, 2 do
    local inbox, box = events[at], latest[events[at]]
    if not box or #box == MAX_STEPS then
      box = { inbox = inbox }
      latest[inbox], boxes[#boxes + 1] = box, box
    end
    box[#box + 1] = events[at + 1]
  end
  for _, box in ipairs(boxes) do
    local message = '{"v":1,"events":[' .. table.concat(box, ",") .. "]}"
    if box.inbox == callerInbox then
      notes[#notes + 1] = { "Told", message }
    else
      local reply = redis.pcall("PUBLISH", box.inbox, message)
      if type(reply) == "table" then refusal = reply.err end
    end
  end
  events = nil
  return refusal
end

-- If a grant has emptied the order of a moving slot, the next read of it stops the script, whose retry would find
-- nothing to announce. So this tries that read, and publishes if it fails. Catching the error would lose its line.
function publishIfStopping(lock)
  local found = redis.pcall("ZRANGE", lock.order, "0", "0", "WITHSCORES")
  if found.err then publishEvents() else lock.first = found end
end

-- Removes expired entries from the order. Returns how many leases and waiters these were, and whether there are more
-- expired leases.
function sweepOrder(lock)
  -- Removes up to MAX_STEPS expired entries from the part of the order that begins at `part`. Returns how many, and
  -- when the next entry ends.
  local function sweepPart(part)
    local found = call("ZRANGEBYSCORE", lock.order, part, part + SCORE_RANGE, "WITHSCORES", "LIMIT", 0, MAX_STEPS + 1)
    for at = 1, #found, 2 do
      local token, ends = found[at], found[at + 1] - part
      if ends > now or at > 2 * MAX_STEPS then return (at - 1) / 2, ends end
      local kind, _, _, permits = readToken(lock, token)
      forgetToken(lock, token, kind, permits)
    end
    return #found / 2, nil
  end

  -- Removes the dead waiters among the first `count`. Returns how many, and when the next of them can be dead. That is
  -- the present time if all were dead, because there may be more.
  local function sweepWaiters(count)
    local steps, next = 0, nil
    for _, token in ipairs(call("ZRANGEBYSCORE", lock.order, 0, LEASES, "LIMIT", 0, count)) do
      local kind, ends = readToken(lock, token)
      if ends and ends > now then
        next = math.min(next or ends, ends)
      else
        forgetToken(lock, token, kind)
        steps = steps + 1
      end
    end
    return steps, steps == count and now or next
  end

  local steps, nextLease = sweepPart(LEASES)
  local _, nextAside = sweepPart(ASIDE)
  local dead, nextWaiter = sweepWaiters(MAX_STEPS - steps)
  -- R46 (evicted data): Redis may have evicted the order. Its leases are lost then.
  if not nextLease then lock.others = 0 end
  local next = math.min(nextLease or math.huge, nextAside or math.huge, nextWaiter or math.huge)
  lock.sweepAt = next < math.huge and text(next) or "0"
  extendLockExpiry(lock, now)
  writeLock(lock)
  return steps + dead, nextLease and nextLease <= now
end

-- Handles the first waiter. Returns how many permits it took, or nothing if it must continue to wait.
function grantToHead(lock, token, free, answered)
  local kind, ends, _, permits, about = readToken(lock, token)
  if kind ~= "w" then
    -- A script that stopped halfway has left the token in the order (R44, expiries first).
    lock.first = nil
    call("ZREM", lock.order, token)
    return 0
  elseif ends <= now then
    forgetToken(lock, token, kind)
    return 0
  end
  local _, subscribed, inbox, _, delay = parseEntryTail(about)
  local mustNotify = (subscribed == "1" or inbox == callerInbox) and not (answered and answered[token])
  if tonumber(permits) > tonumber(lock.limit) then
    -- R12 (semaphore limits): another process has lowered the limit below the request of this waiter, which would block
    -- the queue forever.
    forgetToken(lock, token, kind)
    addEvent(inbox, "overlimit", token, lock.limit)
    return 0
  elseif tonumber(permits) > free then
    return nil
  elseif mustNotify and inbox ~= callerInbox and not isReachable(inbox) then
    -- R7 (unreachable waiters): the waiter is passed over, and not removed. Its own heartbeat puts it back into its
    -- place.
    placeToken(lock, token, ASIDE + ends, ends)
    writeLock(lock)
    return 0
  end
  -- R14 (waiter liveness): the grant lasts until the waiter's liveness ends, and not for a ttl, because the waiter may
  -- just have died.
  grantLock(lock, token, ends + delay, permits, about)
  if lock.holder == token then
    lock.first = nil
    call("ZREM", lock.order, token)
  end
  if mustNotify then addEvent(inbox, "granted", token, lock.last) end
  return permits
end

-- R42 (restart grace): if only a grace holds the first waiter back, this makes it ask again. There may be no grace at
-- all, if this script has not recognized its server. The message grants nothing, so it need not come last.
function recheckHead(lock)
  if lock.sweepAt == "0" or not isQueued(lock) then return end
  local token = firstInOrder(lock)
  local kind, _, _, permits, about = readToken(lock, token)
  if kind ~= "w" or unusedPermits(lock) < permits + 0 then return end
  local _, _, inbox = parseEntryTail(about)
  redis.pcall("PUBLISH", inbox, '{"v":1,"events":[],"recheck":"' .. token .. '"}')
end

-- Removes expired entries, and grants permits while the first waiter fits (R9, settling). A heartbeat passes
-- `answered`, the tokens that learn of a grant by its reply. Returns how many permits are left for new callers.
function settleLock(lock, answered)
  local steps = 0
  if lock.holder ~= "" and lock.held == 0 then forgetToken(lock, lock.holder) end
  if lock.sweepAt ~= "0" and tonumber(lock.sweepAt) <= now then steps, lock.isUnsettled = sweepOrder(lock) end
  -- Heartbeats must not cause more heartbeats.
  if graceUntil() > now and not answered then recheckHead(lock) end
  local free = grantablePermits(lock)
  while free > 0 and lock.sweepAt ~= "0" do
    -- A leave has messages for its own reply, and `settleAll` sends those after a failure too.
    if events and callerInbox == "" then publishIfStopping(lock) end
    local first, score = firstInOrder(lock)
    if not first then
      -- R46 (evicted data): Redis has evicted the order, and with it all leases except that of the first holder.
      lock.sweepAt, lock.others = "0", 0
      writeLock(lock)
      return grantablePermits(lock)
    elseif tonumber(score) >= LEASES then
      return free
    elseif steps == MAX_STEPS then
      lock.isUnsettled = true
      return 0
    else
      steps = steps + 1
      local taken = grantToHead(lock, first, free, answered)
      if not taken then return 0 end
      free = free - taken
    end
  end
  return free
end
