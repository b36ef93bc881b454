-- From the sources of commit a0fa7e6: a frozen fixture. It is never edited.

local call = redis.call
local stamp = call("TIME")
local nowMicros = stamp[1] * 1000000 + stamp[2]
local now = math.floor(nowMicros / 1000)
local DAY = 86400000

-- R1: digits of a fence must survive the way into a string.
local function text(number) return string.format("%.0f", number) end

local function pack(kind, permits, limit, digits, subscribed, inbox, metadata)
  return kind .. " " .. permits .. " " .. limit .. " " .. digits .. " " .. subscribed .. " " .. inbox .. " " .. metadata
end

-- What this library has written, or nil.
local function number(digits) return string.match(digits, "^%d+$") and tonumber(digits) end

-- What a process is told, as redis/wire.ts reads it.
local function event(what, token, digits) return '["' .. what .. '","' .. token .. '","' .. digits .. '"]' end
local function message(events) return '{"v":1,"events":[' .. events .. "]}" end

local function keysOf(index)
  local at = (index - 1) * 5
  return { fence = KEYS[at + 1], state = KEYS[at + 2], held = KEYS[at + 3], queue = KEYS[at + 4], alive = KEYS[at + 5] }
end

-- Grows over all holders, and over a loss of all data: a counter alone would start again at 1.
local function nextFence(last) return math.max(last + 1, nowMicros) end


local token, ttl, liveness, notAfter = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local wait, subscribed, inbox, metadata = ARGV[5] == "1", ARGV[6], ARGV[7], ARGV[8]
if now >= notAfter then return { text(now), "late", {} } end

-- Locks that nobody holds, waits for or has left a tombstone in.
local all, isFree = {}, true
for index = 1, #KEYS / 5 do
  local lock = keysOf(index)
  lock.permits, lock.limit = ARGV[7 + index * 2], ARGV[8 + index * 2]
  lock.last = call("EXISTS", lock.state, lock.held, lock.queue, lock.alive) == 0 and number(call("GET", lock.fence) or "0")
  isFree = lock.last and tonumber(lock.permits) <= tonumber(lock.limit)
  if not isFree then break end
  all[index] = lock
end
if isFree then
  local fences, ends = {}, text(now + ttl)
  for index, lock in ipairs(all) do
    local fence = text(nextFence(lock.last))
    local entry = pack("h", lock.permits, lock.limit, fence, subscribed, inbox, metadata)
    fences[index] = fence
    call("SET", lock.fence, fence, "PX", ttl + DAY)
    call("ZADD", lock.held, ends, token)
    call("HSET", lock.state, token, entry, "#used", lock.permits, "#limit", lock.limit, "#until", ends)
    call("PEXPIREAT", lock.state, ends)
    call("PEXPIREAT", lock.held, ends)
  end
  return { text(now), "granted", {}, ttl, fences }
end

-- One lock that others hold, where nobody is over and nobody wants another limit. Who fits is let in when nobody waits;
-- who finds no permit free joins the queue.
local function enter(lock, permits, wanted)
  local meta = call("HMGET", lock.state, token, "#used", "#limit", "#until", "#next")
  local first, last = call("ZRANGE", lock.held, 0, 0, "WITHSCORES"), number(call("GET", lock.fence) or "0")
  local dead, rank = call("ZCOUNT", lock.alive, "-inf", now), call("ZCARD", lock.queue)
  local ends, used, limit = tonumber(first[2]), tonumber(meta[2]), tonumber(meta[3])
  if meta[1] or not last or not ends or ends <= now or dead > 0 then return nil end
  if not used or not limit or meta[3] ~= wanted then return nil end
  local before, reply = tonumber(meta[4] or "0"), nil
  local till = math.max(before, now + (used < limit and ttl or liveness))
  local tillDigits = text(till)
  if used + permits <= limit and rank == 0 and call("EXISTS", lock.alive) == 0 then
    local fence = text(nextFence(last))
    call("ZADD", lock.held, text(now + ttl), token)
    local entry = pack("h", permits, wanted, fence, subscribed, inbox, metadata)
    call("HSET", lock.state, token, entry, "#used", used + permits, "#until", tillDigits)
    call("SET", lock.fence, fence, "PX", text(till - now + DAY))
    reply = { text(now), "granted", {}, ttl, { fence } }
  elseif wait and used >= limit then
    local place = tonumber(meta[5] or "0") + 1
    local fence, about = string.match(call("HGET", lock.state, first[1]) or "", "^%a %d+ %d+ (%d+) %d %S+ (.*)$")
    call("ZADD", lock.queue, place, token)
    call("ZADD", lock.alive, now + liveness, token)
    local entry = pack("w", permits, wanted, text(place), subscribed, inbox, metadata)
    call("HSET", lock.state, token, entry, "#next", place, "#until", tillDigits)
    call("PEXPIREAT", lock.queue, tillDigits)
    call("PEXPIREAT", lock.alive, tillDigits)
    if till > before then call("PEXPIREAT", lock.fence, text(till + DAY)) end
    reply = { text(now), "waiting", {}, liveness, text(last), rank, ends - now, fence or "0", about or "" }
  end
  if reply and till > before then
    call("PEXPIREAT", lock.state, tillDigits)
    call("PEXPIREAT", lock.held, tillDigits)
  end
  return reply
end
local entered = #KEYS == 5 and enter(keysOf(1), tonumber(ARGV[9]), ARGV[10])
if entered then return entered end

local function open(index, ...)
  local lock = keysOf(index)
  lock.entries, lock.changed, lock.ends, lock.steps, lock.dirty, lock.unsettled = {}, {}, {}, 0, false, false
  -- R8: each key is read by its type before the first write, so that a foreign key fails the whole step untouched.
  local meta = call("HMGET", lock.state, "#used", "#limit", "#until", "#next", ...)
  lock.last = number(call("GET", lock.fence) or "0")
  if not lock.last then error("WRONGTYPE the key of the fencing token holds something else", 0) end
  local first = call("ZRANGE", lock.held, 0, 0, "WITHSCORES")
  lock.first, lock.firstEnds = first[1], tonumber(first[2])
  lock.head = call("ZRANGE", lock.queue, 0, 0)[1]
  -- Nobody in `alive` dies before that.
  lock.dies = tonumber(call("ZRANGE", lock.alive, 0, 0, "WITHSCORES")[2])
  lock.limit = tonumber(meta[2] or "1")
  -- Where Redis has evicted one key and not the other, what is held counts for all there is (acquire.ts).
  lock.used = lock.first and tonumber(meta[1] or lock.limit) or 0
  lock.till = tonumber(meta[3] or "0")
  if not meta[3] and (lock.first or lock.dies) then
    local held, alive = call("ZRANGE", lock.held, -1, -1, "WITHSCORES"), call("ZRANGE", lock.alive, -1, -1, "WITHSCORES")
    lock.till = math.max(tonumber(held[2] or "0"), tonumber(alive[2] or "0"))
  end
  lock.next = tonumber(meta[4] or "0")
  lock.heldRead, lock.headRead, lock.usedRead, lock.limitRead = lock.first, lock.head, meta[1], meta[2]
  lock.lastRead, lock.tillRead, lock.nextRead = lock.last, tonumber(meta[3] or "0"), lock.next
  for i, token in ipairs({ ... }) do lock.entries[token] = meta[4 + i] end
  return lock
end

local function read(lock, token)
  local entry = lock.entries[token]
  if type(entry) == "table" then return entry end
  if entry == nil then entry = call("HGET", lock.state, token) end
  if entry then
    local kind, permits, limit, number, subscribed, inbox, metadata =
      string.match(entry, "^(%a) (%d+) (%d+) (%d+) (%d) (%S+) (.*)$")
    entry = kind and {
      kind = kind, permits = tonumber(permits), limit = tonumber(limit), number = tonumber(number),
      subscribed = subscribed, inbox = inbox, metadata = metadata
    }
  end
  lock.entries[token] = entry or false
  return entry or nil
end

-- When it ends, or counts as dead.
local function endOf(lock, token, entry)
  if not lock.ends[token] then
    local ends
    if entry.kind == "h" then ends = call("ZSCORE", lock.held, token) else ends = call("ZSCORE", lock.alive, token) end
    lock.ends[token] = tonumber(ends or "0")
  end
  return lock.ends[token]
end

local function write(lock, token, entry)
  lock.dirty, lock.entries[token], lock.changed[token] = true, entry, entry
end

-- The first of the present leases to end, and when; nil when there is none.
local function firstHeld(lock)
  if lock.stale then
    local first = call("ZRANGE", lock.held, 0, 0, "WITHSCORES")
    lock.first, lock.firstEnds, lock.stale = first[1], tonumber(first[2]), false
  end
  return lock.first, lock.firstEnds
end

local function headOf(lock)
  if lock.moved then lock.head, lock.moved = call("ZRANGE", lock.queue, 0, 0)[1], false end
  return lock.head
end

local function dequeue(lock, token)
  lock.moved = lock.moved or lock.head == token
  return call("ZREM", lock.queue, token)
end

-- R8: the delete comes first: a full Redis refuses a script whose first write is not one.
local function forget(lock, token, entry)
  call("HDEL", lock.state, token)
  lock.dirty, lock.entries[token], lock.changed[token] = true, false, nil
  if not entry or entry.kind == "h" then
    local was = call("ZREM", lock.held, token)
    if entry then lock.used = math.max(0, lock.used - was * entry.permits) end
    lock.stale = lock.stale or lock.first == token
    -- Every holder has a permit at least.
    if entry and lock.used == 0 then lock.first, lock.stale = nil, false end
  end
  if not entry or entry.kind ~= "h" then
    dequeue(lock, token)
    call("ZREM", lock.alive, token)
  end
end

local function hold(lock, token, entry, deadline)
  if entry.kind == "w" then
    dequeue(lock, token)
    call("ZREM", lock.alive, token)
  end
  lock.last = nextFence(lock.last)
  entry.kind, entry.number = "h", lock.last
  call("ZADD", lock.held, deadline, token)
  write(lock, token, entry)
  lock.used = lock.used + entry.permits
  lock.till = math.max(lock.till, deadline)
  lock.ends[token] = deadline
  lock.heldMade = lock.heldMade or lock.stale or not lock.first
  if not lock.stale and not lock.first then lock.first, lock.firstEnds = token, deadline else lock.stale = true end
end

-- Lets a waiter in, or a tombstone.
local function admit(lock, token, entry, deadline)
  if entry.kind == "w" then call("ZADD", lock.queue, entry.number, token) end
  call("ZADD", lock.alive, deadline, token)
  write(lock, token, entry)
  lock.till = math.max(lock.till, deadline)
  lock.ends[token] = deadline
  lock.moved, lock.admitted = true, true
end

-- R9: every script that touches a queue ends with this. R21: every key expires with the latest deadline in it. They all
-- expire together, or a set that vanishes would leave its entries behind.
local function close(lock)
  if not lock.dirty then return end
  if lock.used == 0 and call("EXISTS", lock.held, lock.queue, lock.alive) == 0 then
    call("DEL", lock.state)
  else
    local fields = {}
    local function set(field, value)
      fields[#fields + 1] = field
      fields[#fields + 1] = value
    end
    for token, entry in pairs(lock.changed) do
      local number = text(entry.number)
      set(token, pack(entry.kind, entry.permits, entry.limit, number, entry.subscribed, entry.inbox, entry.metadata))
    end
    if tostring(lock.used) ~= lock.usedRead then set("#used", lock.used) end
    if tostring(lock.limit) ~= lock.limitRead then set("#limit", lock.limit) end
    if lock.next ~= lock.nextRead then set("#next", lock.next) end
    local later = lock.till ~= lock.tillRead
    if later then set("#until", text(lock.till)) end
    if #fields > 0 then call("HSET", lock.state, unpack(fields)) end
    local till = text(lock.till)
    if later then call("PEXPIREAT", lock.state, till) end
    if lock.heldMade or later and lock.heldRead then call("PEXPIREAT", lock.held, till) end
    if lock.admitted or later and lock.headRead then call("PEXPIREAT", lock.queue, till) end
    if lock.admitted or later and lock.dies then call("PEXPIREAT", lock.alive, till) end
  end
  if lock.last ~= lock.lastRead then
    call("SET", lock.fence, text(lock.last), "PX", text(lock.till - now + DAY))
  elseif lock.till ~= lock.tillRead then
    call("PEXPIREAT", lock.fence, text(lock.till + DAY))
  end
end


local MAX_STEPS = 64
local inboxes, outbox, reached = {}, {}, {}

local function tell(inbox, what, token, number)
  if not outbox[inbox] then
    outbox[inbox] = {}
    inboxes[#inboxes + 1] = inbox
  end
  local box = outbox[inbox]
  box[#box + 1] = event(what, token, text(number))
end

-- Asked once an inbox and run (R22). Where the question is refused the answer is yes: heartbeats carry the grant.
local function reachable(inbox)
  if reached[inbox] == nil then
    local reply = redis.pcall("PUBSUB", "NUMSUB", inbox)
    reached[inbox] = type(reply) ~= "table" or reply.err ~= nil or reply[2] > 0
  end
  return reached[inbox]
end

local function expire(lock)
  local first, ends = firstHeld(lock)
  if first and ends <= now then
    local expired = call("ZRANGEBYSCORE", lock.held, "-inf", now, "LIMIT", 0, MAX_STEPS)
    for _, token in ipairs(expired) do
      forget(lock, token, read(lock, token))
    end
    lock.steps = lock.steps + #expired
    if #expired == MAX_STEPS then lock.unsettled = true end
    first = firstHeld(lock)
  end
  if not first then lock.used = 0 end
end

-- Dead waiters and tombstones whose time is over. A dead one is not granted anyway: this is for ranks and memory.
local function sweep(lock)
  local room = MAX_STEPS - lock.steps
  if not lock.dies or lock.dies > now or room <= 0 then return end
  for _, token in ipairs(call("ZRANGEBYSCORE", lock.alive, "-inf", now, "LIMIT", 0, room)) do
    forget(lock, token, read(lock, token))
  end
end

-- Grants while the head of the queue fits. `answered` has the tokens that learn of it by the reply of this script.
local function grant(lock, answered)
  while lock.used < lock.limit and headOf(lock) do
    if lock.steps >= MAX_STEPS then
      lock.unsettled = true
      return
    end
    lock.steps = lock.steps + 1
    local token = headOf(lock)
    local entry = read(lock, token)
    local deadline = entry and entry.kind == "w" and endOf(lock, token, entry) or 0
    if deadline <= now then
      forget(lock, token, entry)
    elseif entry.permits > lock.limit then
      -- R12: another process has lowered the limit below what this one asks for: it would block the queue for ever.
      forget(lock, token, entry)
      tell(entry.inbox, "overlimit", token, lock.limit)
    elseif lock.used + entry.permits > lock.limit then
      break
    elseif entry.subscribed == "1" and not answered[token] and not reachable(entry.inbox) then
      -- R7: passed over, not removed. It keeps its number; its own heartbeat puts it back in its place.
      dequeue(lock, token)
      lock.dirty = true
    else
      -- R14: until the waiter's liveness ends, not a whole ttl: it may have died just now.
      hold(lock, token, entry, deadline)
      if entry.subscribed == "1" and not answered[token] then tell(entry.inbox, "granted", token, entry.number) end
    end
  end
  sweep(lock)
end

-- R8: last, and by pcall: whatever it says, the grants stand. Receivers drop what is too long to be honest.
local function publish()
  for _, inbox in ipairs(inboxes) do
    local box = outbox[inbox]
    for from = 1, #box, MAX_STEPS do
      local events = table.concat(box, ",", from, math.min(from + MAX_STEPS - 1, #box))
      redis.pcall("PUBLISH", inbox, message(events))
    end
  end
end

-- When the first of the present leases ends, its fence and metadata: -1, 0 and "" when there is none.
local function firstEnd(lock)
  local first, ends = firstHeld(lock)
  local entry = first and read(lock, first)
  return first and math.max(0, ends - now) or -1, text(entry and entry.number or 0), entry and entry.metadata or ""
end

-- R6: never to an earlier end. R2: never what is not there, or no longer in force.
local function renew(lock, token, ttl, liveness, subscribed)
  local entry = read(lock, token)
  if not entry then return end
  if entry.kind == "h" then
    local ends = endOf(lock, token, entry)
    if ends > now and now + ttl > ends then
      call("ZADD", lock.held, now + ttl, token)
      lock.ends[token], lock.dirty, lock.stale = now + ttl, true, true
      lock.till = math.max(lock.till, now + ttl)
    end
  elseif entry.kind == "w" then
    local ends = endOf(lock, token, entry)
    if ends <= now then return end
    if now + liveness > ends then
      call("ZADD", lock.alive, now + liveness, token)
      lock.ends[token], lock.dirty = now + liveness, true
      lock.till = math.max(lock.till, now + liveness)
    end
    if call("ZADD", lock.queue, "NX", text(entry.number), token) == 1 then
      lock.dirty, lock.moved, lock.admitted = true, true, true
    end
    if entry.subscribed ~= subscribed then
      entry.subscribed = subscribed
      write(lock, token, entry)
    end
  end
end

-- held, remaining, fence; or waiting, remaining, last fence, rank, and what firstEnd says; or gone.
local function answer(lock, token)
  local entry = read(lock, token)
  if entry and entry.kind == "h" then
    local remaining = endOf(lock, token, entry) - now
    if remaining > 0 then return { "held", remaining, text(entry.number) } end
  elseif entry and entry.kind == "w" then
    local remaining = endOf(lock, token, entry) - now
    if remaining > 0 then
      return { "waiting", remaining, text(lock.last), call("ZRANK", lock.queue, token) or 0, firstEnd(lock) }
    end
  end
  return { "gone" }
end

-- Runs a step on one lock of a batch. An error spoils that lock only (R8).
local function attempt(step, ...)
  local ok, result = pcall(step, ...)
  if ok then return result, nil end
  return nil, type(result) == "table" and result.err or tostring(result)
end


local locks, known = {}, false
for index = 1, #KEYS / 5 do
  local lock = open(index, token)
  lock.permits, lock.wanted = tonumber(ARGV[7 + index * 2]), tonumber(ARGV[8 + index * 2])
  known = known or read(lock, token) ~= nil
  locks[index] = lock
end

local fits, formers = true, {}
for index, lock in ipairs(locks) do
  expire(lock)
  if known then
    renew(lock, token, ttl, liveness, subscribed)
  elseif lock.limit ~= lock.wanted then
    -- R12: the latest acquire sets the limit.
    if firstHeld(lock) and lock.limitRead then formers[#formers + 1] = { index, lock.limit } end
    if firstHeld(lock) and not lock.usedRead then lock.used = lock.wanted end
    lock.limit, lock.dirty = lock.wanted, lock.dirty or firstHeld(lock) ~= nil or lock.dies ~= nil
  end
  grant(lock, { [token] = true })
  fits = fits and lock.used + lock.permits <= lock.limit and not headOf(lock)
end

local reply
if known then
  local fences, remaining = {}, nil
  for index, lock in ipairs(locks) do
    local now_is = answer(lock, token)
    if now_is[1] == "held" then
      fences[index] = now_is[3]
      remaining = math.min(remaining or now_is[2], now_is[2])
    elseif now_is[1] == "waiting" then
      reply = { "waiting", {}, unpack(now_is, 2) }
    else
      reply = { "gone", {} }
      break
    end
  end
  reply = reply or { "granted", {}, remaining, fences }
elseif fits then
  local fences = {}
  for index, lock in ipairs(locks) do
    local entry = { kind = "h", permits = lock.permits, limit = lock.limit, subscribed = subscribed, inbox = inbox, metadata = metadata }
    hold(lock, token, entry, now + ttl)
    fences[index] = text(lock.last)
  end
  reply = { "granted", {}, ttl, fences }
elseif wait then
  local lock = locks[1]
  lock.next = lock.next + 1
  local entry = {
    kind = "w", permits = lock.permits, limit = lock.limit, number = lock.next,
    subscribed = subscribed, inbox = inbox, metadata = metadata
  }
  admit(lock, token, entry, now + liveness)
  reply = { "waiting", {}, liveness, text(lock.last), call("ZCARD", lock.queue) - 1, firstEnd(lock) }
else
  local blockers = {}
  for index, lock in ipairs(locks) do
    if lock.used + lock.permits > lock.limit or headOf(lock) then
      blockers[#blockers + 1] = { index, firstEnd(lock) }
    end
  end
  reply = { "refused", {}, blockers }
end

for index, lock in ipairs(locks) do
  if lock.unsettled then reply[2][#reply[2] + 1] = index end
  close(lock)
end
publish()
if #formers > 0 then reply[#reply + 1] = formers end
table.insert(reply, 1, text(now))
return reply