--- Gives a reserved lock to another token, with the same permits and a new fence, before all waiters (R50, tickets). A
--- known token is answered like a renewal.
---@param keys LockKeys
---@param reservation string the token of the reservation
---@param token string
---@param notAfter integer
---@param ttlMillis integer
---@param subscribed boolean
---@param inbox string
---@param metadata string
---@param delayMillis integer
---@return Granted | Refused | Gone | Late
---@pins
return function(keys, reservation, token, notAfter, ttlMillis, subscribed, inbox, metadata, delayMillis)
  if now >= notAfter then return "Late" end
  local lock = openLock(keys, token)
  if lock.isVersion1 then return "Refused", { { "Blocker", 0, -1, 0, "" } } end
  if lock.entry or lock.holder == token then
    renewToken(lock, token, ttlMillis, 0, false)
    local answer = answerToken(lock, token)
    if answer[1] ~= "Held" then return "Gone" end
    return "Granted", answer[2], { answer[3] }
  end
  local kind, ends, fence, permits, about = findToken(lock, reservation)
  local limit, _, itsInbox = parseEntryTail(about or "0 0 - ")
  local isReserved = kind == "h" and itsInbox == "-" and ends > now
  if not isReserved then return "Refused", { { "Blocker", 0, -1, 0, "" } } end
  -- R42 (restart grace): this server may have lost an earlier adoption. The ticket must outlast the grace.
  if graceUntil() > now then
    ends = math.max(ends, graceUntil() + ttlMillis)
    if reservation ~= lock.holder then placeToken(lock, reservation, LEASES + ends, ends) end
    writeToken(lock, reservation, kind, ends, fence, permits, about)
    return "Refused", { { "Blocker", 0, graceUntil() - now, 0, "" } }
  end
  -- R15 (tombstones): no copy of its acquire can restore the reservation.
  placeToken(lock, reservation, ASIDE + notAfter, notAfter)
  if reservation == lock.holder then lock.held = 0 else lock.others = lock.others - permits end
  writeLock(lock, reservation, "x " .. text(notAfter) .. " 0 0 0 0 - ")
  ends = now + ttlMillis + delayMillis
  grantLock(lock, token, ends, permits, limit .. formatOwner(subscribed, delayMillis, inbox, metadata))
  return "Granted", ttlMillis, { lock.last }
end
