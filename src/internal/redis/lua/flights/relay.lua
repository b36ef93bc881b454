--- The leader's token, or an empty one, and the receivers that are not counterparts of the sender.
---@class Relayed
---@field leader string
---@field gone string[]

--- Passes a text from the leader to followers, or from a follower to the leader (R91, previews). Changes nothing.
---@param flight FlightKeys
---@param token string
---@param receivers string their tokens, separated by spaces
---@param body payload
---@return Relayed
return function(flight, token, receivers, body)
  local kind, _, ownInbox = readFlight(flight, token)
  local gone = {}
  for receiver in string.gmatch(receivers, "%S+") do
    local inbox
    if flight.leader == token then
      local kindOfReceiver, _, rest = readEntry(flight, receiver)
      inbox = kindOfReceiver == "f" and rest
    elseif flight.leader == receiver and kind == "f" then
      inbox = inboxOfLeader(flight, ownInbox)
    end
    if inbox then
      messages[#messages + 1] = { inbox, '{"v":1,"relayed":["' .. receiver .. '","' .. token .. '"]}\n' .. body }
    else
      gone[#gone + 1] = receiver
    end
  end
  -- R68 (copies of an outcome) holds for pages too.
  ---@rare
  if #body > MAX_REPLICATED_BYTES then publishLocally() end
  publish()
  return "Relayed", kind == "f" and flight.leader or "", gone
end
