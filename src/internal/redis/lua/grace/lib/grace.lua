--- R42 (restart grace): after a restart or a failover, scripts grant nothing new for a while, because this server may
--- have lost earlier grants. That time is the grace.
---
--- A server's own clock can step, so it does not show how long the server has run. Instead, processes watch the server,
--- and each script carries how long this was. Such a script has one more argument, after all others: the word
--- `grace`, two times in milliseconds, and the identity of the watched server. Its own last argument is never a user's
--- text. In a quorum it also has one more key, that of the note (see age.lua).

-- Whether this is still the watched server: the same process, which has not taken over from another primary since.
-- `info` is the reply to `INFO replication`.
function isWatchedServer(info, run, former, history)
  -- No other primary has the same history. But it also changes when the first replica connects.
  if history ~= "" and string.find(info, "master_replid:" .. history .. "\r", 1, true) then return true end
  if string.match(call("INFO", "server"), "run_id:(%w+)") ~= run then return false end
  local present = string.match(info, "master_replid2:(%w+)") or "0"
  -- After an hour without a replica, Redis forgets from which server it has taken over.
  return present == former or not string.find(present, "[^0]")
end

-- Empty if it is missing, or if the key has other data. A refusal fails the script, because it would hide evidence.
function readNoteField(note, field)
  local value = redis.pcall("HGET", note, field)
  if type(value) == "table" and not string.find(value.err, "WRONGTYPE") then error(value.err) end
  return type(value) == "string" and value or ""
end

-- Reads the note of age.lua: run, former, createdAt, and how long the server was watched. Other data is no note.
function readNote(note)
  return string.match(readNoteField(note, "age"), "^(%w+) (%w+) (%d+) (%d+)$")
end

hasGraceArgument = string.find(ARGV[#ARGV], "^grace ")

-- The end of the grace once it is known, or 0 without one.
knownGraceUntil = not hasGraceArgument and 0 or nil

function findGraceUntil()
  local grace, watched, run, former, history, createdAt =
    string.match(ARGV[#ARGV], "^grace (%d+) (%d+) (%w*) (%w*) (%w*) (%S*)$")
  -- Renewals and releases must work if `INFO` is taken away. The next poll reports that.
  local info = run ~= "" and redis.pcall("INFO", "replication")
  local isKnown = type(info) == "string" and isWatchedServer(info, run, former, history)
  -- In a quorum, this server can have lost its data without a restart, while the other servers still have theirs.
  if isKnown and createdAt ~= "" then isKnown = select(3, readNote(KEYS[#KEYS])) == createdAt end
  return now + grace - (isKnown and watched or 0)
end

-- `INFO` costs half as much as a grant, so only a script that may grant reads it.
function graceUntil()
  knownGraceUntil = knownGraceUntil or findGraceUntil()
  return knownGraceUntil
end
