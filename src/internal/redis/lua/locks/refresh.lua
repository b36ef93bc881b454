---@class RefreshedToken
---@field lock integer
---@field token string
---@field ttlMillis integer
---@field livenessMillis integer

function refreshToken(lock, item, subscribed)
  if lock.isVersion1 then return { "Gone" } end
  -- R8 (failure isolation): a delete that deletes nothing. After it, a full Redis accepts writes.
  call("HDEL", lock.record, "")
  return renewToken(lock, item.token, item.ttlMillis, item.livenessMillis, subscribed)
end

-- Makes the record of a sole holder outlive a deadline. Its description is `before`, the expiry, and `after`.
function extendSole(keys, before, after, last, ends)
  local till = text(expiryFor(ends, last))
  expireLock(keys, till)
  call("HSET", keys.record, "#", before .. till .. after)
end

-- A shortcut for several leases that are all the sole holders of their locks, which saves two fifths of Redis's time.
-- Returns the replies, or nothing. The general path then renews all items, which is harmless for those renewed here.
function renewSole(locks, items)
  local replies = {}
  for i, item in ipairs(items) do
    if item.lock ~= i - 1 then return nil end
    local record, wanted = locks[i].record, now + item.ttlMillis
    local found = redis.pcall("HMGET", record, "#", "#1")
    local before, till, after, last, holder = string.match(found[1] or "", "^(2 0 0 %d+ )(%d+)( (%d+) %d+ (.*))$")
    -- A reservation does not match, and neither does a lease with a delay.
    local digits, rest, fence = string.match(found[2] or "", "^(%d+)( (%d+) %d+ %d+ %d [^-].*)$")
    local ends = holder == item.token and digits and digits + 0
    if not ends or ends <= now then return nil end
    if not lastsFor(till, wanted) then
      if not pcall(extendSole, locks[i], before, after, last, wanted) then return nil end
    else
      -- See `restoreLockExpiry`. The lock of a sole holder has no order.
      if redis.pcall("PEXPIREAT", record, till) ~= 1 then return nil end
    end
    if wanted > ends and redis.pcall("HSET", record, "#1", text(wanted) .. rest) ~= 0 then return nil end
    replies[i] = { "Held", math.max(wanted, ends) - now, fence }
  end
  return replies
end

--- Renews leases, keeps waiters alive, and settles each lock once. Never creates anything
--- (R2, stale grants).
---@param locks LockKeys[]
---@param subscribed boolean
---@param items RefreshedToken[]
---@return (Held | Waiting | Gone | Failed | Unsettled)[]
---@pins
return function(locks, subscribed, items)
  if #items > 1 and #items == #locks then
    local renewed = renewSole(locks, items)
    if renewed then return renewed end
  end
  local opened, replies, answered = openAll(locks, items), {}, {}
  for i, item in ipairs(items) do
    answered[item.token] = true
    replies[i] = stepOn(opened, item, refreshToken, item, subscribed)
  end
  local notes = areUnsettled(opened) and settleAll(opened, items, replies, answered) or {}
  for i, item in ipairs(items) do replies[i] = replies[i] or stepOn(opened, item, answerToken, item.token) end
  for i, note in ipairs(notes) do replies[#items + i] = note end
  return replies
end
