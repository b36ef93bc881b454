---@class WithdrawingToken
---@field lock integer
---@field token string
---@field ttlMillis integer
---@field tombstoneUntil integer as for a leave

function withdrawToken(lock, item)
  if not lock.isVersion1 and findToken(lock, item.token) == "h" then
    local answer = refreshToken(lock, item)
    if answer[1] == "Held" then return answer end
  end
  leaveLock(lock, { token = item.token, tombstoneUntil = item.tombstoneUntil, reserveMillis = 0 })
  return { "Gone" }
end

--- Renews the tokens that hold, and lets the others leave. No copy of it ends a lease (R74, withdrawals).
---@param locks LockKeys[]
---@param items WithdrawingToken[]
---@return (Held | Gone | Failed | Unsettled)[]
---@pins
return function(locks, items)
  local opened, replies = openAll(locks, items), {}
  for i, item in ipairs(items) do replies[i] = stepOn(opened, item, withdrawToken, item) end
  for i, note in ipairs(settleAll(opened, items, replies)) do replies[#items + i] = note end
  for i, item in ipairs(items) do
    local lock = opened[item.lock + 1]
    if lock.record and replies[i][1] == "Gone" then pcall(shortenLockExpiry, lock) end
  end
  return replies
end
