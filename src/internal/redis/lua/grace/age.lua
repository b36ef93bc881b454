--- The note in which processes share what they know of a server (R42, restart grace).
---@class ServerKeys
---@field note key hash; `age` is `run former createdAt watched`, `seen` is `run former history node replacedAt`,
--- `grace` is `graceMillis` of the answer, and `graceAt` says when a process last asked for that much

--- Identifies the server, and dates its grace.
---@class Age
---@field isKnown boolean whether it is the server that the process knows
---@field run string identifies the server process
---@field former string identifies the history of another primary that it has taken over, if any
---@field history string identifies the history of its data, if it says so
---@field node string identifies a node of a cluster through its restarts, if that is known
---@field createdAt string when the note was created. After a loss of all data it is another time
---@field watchedMillis integer how long at least one process has watched it
---@field replacedAt integer when it has replaced another server, at the latest; 0 without evidence of that
---@field replacedMillis integer how long ago that was
---@field graceMillis integer the longest grace of the processes that take locks here

--- The key of the note has the data of another program, which stays as it is.
---@class Foreign

--- The server has no `run_id`, so its restarts cannot be noticed.
---@class Unidentified

--- The server has become a replica. It has the history of its primary, which would then pass for the known server.
---@class Replica

--- What a process knows of the server, from an earlier answer. Without one, the strings are empty.
---@class KnownServer
---@field run string
---@field former string
---@field history string
---@field node string
---@field createdAt string
---@field watchedMillis integer
---@field replacedAt integer
---@field graceMillis integer
---@field unseenMillis integer the time since the process last saw a server in this place, or -1 if it never has

-- Whether the key has data, but no note.
function isForeignNote(note)
  if call("EXISTS", note) == 0 then return false end
  -- A note that 4.0 has stored is in this hash too, as `run since`, and never expires.
  return not string.find(readNoteField(note, "#"), "^" .. string.rep("%x", 40) .. " %d+$")
end

function findNode()
  local node = redis.pcall("CLUSTER", "MYID")
  return type(node) == "string" and node or ""
end

-- Returns `node` and `replacedAt` of this server. The first rule that fits decides.
function findReplacement(note, known, isKnown, createdAt, info, replication, former)
  local seenRun, seenFormer, seenHistory, seenNode, seenAt =
    string.match(readNoteField(note, "seen"), "^(%w+) (%w+) (%w*) (%w*) (%d+)$")
  local isSeen = seenRun and isWatchedServer(replication, seenRun, seenFormer, "")
  local isClustered = string.find(info, "_mode:cluster")
  local node = isKnown and known.node or isSeen and seenNode or isClustered and findNode() or ""
  local notedAt = isSeen and seenAt + 0 or 0
  -- Redis subtracts whole seconds, so this can be a second too long or too short.
  local uptime = 1000 * (string.match(info, "uptime_in_seconds:(%d+)") or 0)
  -- The process has known another server. This one can have run long before it got the address, and have been in use.
  if not isKnown and known.unseenMillis >= 0 then
    local usedAt = math.max(notedAt, math.floor(createdAt / 1000))
    local isAfter = now - usedAt < known.unseenMillis and (notedAt > 0 or uptime + 1000 <= known.unseenMillis)
    return node, isAfter and usedAt or now
  end
  -- The note or the process knows this server. One that knew less may have restored the note, so the later time wins.
  if notedAt > 0 and (notedAt >= known.replacedAt or known.replacedAt > now) then return node, notedAt end
  if isKnown and known.replacedAt > 0 then return node, known.replacedAt end
  if isSeen or not seenRun then return node, 0 end
  -- The note names another server. Redis does not tell when it was promoted.
  local wasPromoted = string.find(former, "[^0]")
  -- A slot that moves takes the note to a server that has replaced none.
  local isSuccessor = not isClustered or node ~= "" and node == seenNode or wasPromoted and former == seenHistory
  return node, isSuccessor and now - (wasPromoted and 0 or math.max(0, uptime - 1000)) or 0
end

-- Returns `grace` and `graceAt`. A grace that no process has asked for in a day gives way to a shorter one.
function findLongest(note, graceMillis, isReadOnly)
  local longest, at = tonumber(readNoteField(note, "grace")) or 0, tonumber(readNoteField(note, "graceAt")) or now
  if graceMillis >= longest or now - at > DAY and not isReadOnly then return graceMillis, now end
  return longest, at
end

--- Adds what a process knows of this server to the note, and returns what they know together.
---@param keys ServerKeys
---@param known KnownServer
---@param losesWithData boolean whether a missing note means that leases are missing too, as in a quorum
---@param expires boolean whether the note goes 40 days after its last use
---@param isReadOnly boolean whether the note stays as it is, unless the process has known another server
---@param needsPrimary boolean whether the process must leave a replica
---@param graceMillis integer the grace of this process
---@return Age | Foreign | Unidentified | Replica
return function(keys, known, losesWithData, expires, isReadOnly, needsPrimary, graceMillis)
  local info, replication = call("INFO", "server"), call("INFO", "replication")
  local run, ownFormer = string.match(info, "run_id:(%w+)"), string.match(replication, "master_replid2:(%w+)") or "0"
  if not run then return "Unidentified" end
  if string.find(replication, "role:slave", 1, true) then
    -- R40 (primaries only): a script that does not recognize the server may write nothing, and so not be refused.
    if needsPrimary then error("READONLY This server is a replica.", 0) end
    return "Replica"
  end
  -- An ID of zeros, as Garnet's, stays the same through a restart.
  local history = string.match(replication, "master_replid:(0*[^0%c]%w*)") or ""
  local notedRun, former, createdAt, watchedMillis = readNote(keys.note)
  local isNoted = notedRun and isWatchedServer(replication, notedRun, former, "")
  if not isNoted then former, createdAt, watchedMillis = ownFormer, microDigits, 0 end
  local isKnown = isWatchedServer(replication, known.run, known.former, known.history)
    and (not losesWithData or createdAt == known.createdAt)
  local knewOther = not isKnown and known.unseenMillis >= 0
  local writes = not isReadOnly or knewOther
  if writes and not notedRun and isForeignNote(keys.note) then return "Foreign" end
  local node, replacedAt = findReplacement(keys.note, known, isKnown, createdAt, info, replication, ownFormer)
  -- After the clock has stepped back, a time in the future would make every new process wait.
  replacedAt = math.min(replacedAt, now)
  watchedMillis = math.max(watchedMillis, isKnown and known.watchedMillis or 0)
  -- If the address has come back, what processes watched here before says nothing of the other server's leases.
  if knewOther then watchedMillis = math.min(watchedMillis, now - replacedAt) end
  -- The process brings the longest grace along to a server that lacks it.
  local offered = math.max(isReadOnly and 0 or graceMillis, isKnown and isNoted and 0 or known.graceMillis)
  local longest, longestAt = findLongest(keys.note, offered, isReadOnly)
  if writes then
    -- A full Redis refuses this, but it also grants nothing new. A later call writes the note.
    local age = table.concat({ run, former, createdAt, text(watchedMillis) }, " ")
    local seen = table.concat({ run, former, history, node, text(replacedAt) }, " ")
    local added =
      redis.pcall("HSET", keys.note, "age", age, "seen", seen, "grace", text(longest), "graceAt", text(longestAt))
    if expires and type(added) == "number" then
      -- Long enough for a monthly job. Without a note, a replaced server looks like a first start.
      local till = text(now + 40 * DAY)
      redis.pcall("PEXPIREAT", keys.note, till)
      if pinsKey then pcall(pin, keys.note, till) end
    end
  end
  return "Age", isKnown and 1 or 0, run, former, history, node, createdAt, watchedMillis, replacedAt, now - replacedAt,
    longest
end
