--- The lock must be settled again, because the script has reached its step limit (R22, short scripts).
---@class Unsettled
---@field lock integer its place in the request, from 0

-- Reads the locks of a batch, each with the entry of one of its items. A lock that cannot be read is replaced by its
-- failure.
function openAll(keys, items)
  local tokens, locks = {}, {}
  for _, item in ipairs(items) do tokens[item.lock + 1] = item.token end
  for i, one in ipairs(keys) do locks[i] = attempt(openLock, one, tokens[i] or "") end
  return locks
end

-- Runs a step on the lock of an item. After an error, the data that was read of the lock is unreliable, so the failure
-- replaces it (R8, failure isolation).
function stepOn(locks, item, step, ...)
  local lock = locks[item.lock + 1]
  if not lock.record then return lock end
  local reply = attempt(step, lock, ...)
  if reply and reply[1] == "Failed" then locks[item.lock + 1] = reply end
  return reply
end

-- Whether one of the locks must be settled.
function areUnsettled(locks)
  for _, lock in ipairs(locks) do
    if lock.sweepAt and (lock.sweepAt ~= "0" or hasExpired(lock)) then return true end
  end
  return false
end

-- Settles the locks of a batch. An error affects only its own lock (R8, failure isolation): the items of that lock
-- fail, but the grants that it has written are announced. Returns the locks that must be settled again.
function settleAll(locks, items, replies, answered)
  local notes = {}
  for i, lock in ipairs(locks) do
    if lock.sweepAt then
      local left = attempt(settleLock, lock, answered)
      if type(left) == "table" then
        for at, item in ipairs(items) do
          if item.lock == i - 1 then replies[at] = left end
        end
      elseif lock.isUnsettled then
        notes[#notes + 1] = { "Unsettled", i - 1 }
      end
    end
  end
  publishEvents(notes)
  return notes
end
