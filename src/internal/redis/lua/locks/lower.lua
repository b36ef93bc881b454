---@class Lowered
---@field answer Held | Waiting | Gone
---@field isUnsettled integer 1 if the lock must be settled again (R22, short scripts)

--- Lowers the permits of a holder, and grants the others to waiters. A copy changes nothing.
---@param keys LockKeys
---@param token string
---@param permits integer
---@return Lowered
---@pins
return function(keys, token, permits)
  local lock = openLock(keys, token)
  if lock.isVersion1 then return "Lowered", { "Gone" }, 0 end
  -- R8 (failure isolation): a delete that deletes nothing. After it, a full Redis accepts writes.
  call("HDEL", lock.record, "")
  local kind, ends, number, had, about = findToken(lock, token)
  if kind == "h" and tonumber(had) > permits and leaseEnd(ends, about) > now then
    if token ~= lock.holder then lock.others = lock.others - had + permits end
    writeToken(lock, token, kind, ends, number, permits, about)
  end
  settleLock(lock)
  publishEvents()
  return "Lowered", answerToken(lock, token), lock.isUnsettled and 1 or 0
end
