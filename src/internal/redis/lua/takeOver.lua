--- Gives a reserved lock to another token, with the same permits and a new fence, before all waiters (R50). A known
--- token is answered like a renewal.
---@param keys LockKeys
---@param kept string the token of the reservation
---@param token string
---@param notAfter integer
---@param ttlMillis integer
---@param subscribed string as in acquire
---@param inbox string
---@param metadata string
---@return Granted | Refused | Gone | Late
return function(keys, kept, token, notAfter, ttlMillis, subscribed, inbox, metadata)
  if now >= notAfter then return "Late" end
  local lock = openLock(keys, token)
  if lock.isVersion1 then return "Refused", { { "Blocker", 0, -1, 0, "" } } end
  if lock.entry or lock.holder == token then
    renewToken(lock, token, ttlMillis, 0, false)
    local answer = answerToken(lock, token)
    if answer[1] ~= "Held" then return "Gone" end
    return "Granted", answer[2], { answer[3] }
  end
  local kind, ends, _, permits, about = findToken(lock, kept)
  local limit, _, keptInbox = parseAbout(about or "0 0 - ")
  local isKept = kind == "h" and keptInbox == "-" and ends > now
  if not isKept or shutUntil > now then return "Refused", { { "Blocker", 0, -1, 0, "" } } end
  -- R15: no copy of its acquire can restore the reservation.
  placeToken(lock, kept, ASIDE + notAfter, notAfter)
  if kept == lock.holder then lock.held = 0 else lock.others = lock.others - permits end
  writeLock(lock, kept, "x " .. text(notAfter) .. " 0 0 0 0 - ")
  ends = now + ttlMillis
  if #subscribed > 1 then ends = ends + string.sub(subscribed, 3) end
  holdLock(lock, token, ends, permits, limit .. " " .. subscribed .. " " .. inbox .. " " .. metadata)
  return "Granted", ttlMillis, { lock.last }
end
