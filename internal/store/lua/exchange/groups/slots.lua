
-- The rest is for grouped queues; lanes.lua describes their data. Only the exchange applies the
-- rules of groups. All other scripts put jobs into the inbox, as they do in a plain queue.
-- Lua allows 200 local variables, so the steps keep their helpers to themselves.
local stored = {} -- fields of meta
stored.group_active, stored.group_rate, stored.rate, stored.full, stored.freed, stored.turn, stored.lane, stored.check, stored.alarm =
  unpack(call('HMGET', meta, 'group_active', 'group_rate', 'rate', 'full', 'freed', 'turn', 'lane', 'check', 'alarm'))
local last_turn, last_lane = tonumber(stored.turn or 0), tonumber(stored.lane or 0)
local unfinished = false -- sorting or checking must go on at once

-- touch has a group judged and stored at the end of this call.
local touched = {}
local function touch(g)
  if g.touched then return end
  g.touched = true
  touched[#touched + 1] = g
end

-- touch_all loads groups and touches them.
local function touch_all(names)
  load_groups(names, stored.group_active, stored.group_rate)
  for i = 1, #names do touch(known_groups[names[i]]) end
end

-- This field of slots counts them. Its name is so long that Redis builds an index for the hash.
local slot_counter = 'number of slots                                                  '
local slot_count = tonumber(call('HGET', slots, slot_counter) or 0)
stored.slot_count = slot_count

-- free_slots takes the slots of jobs back, if they have any. holds has the ms for which some of
-- them hold their groups.
local function free_slots(list, holds)
  if #list == 0 or slot_count == 0 then return end
  local names, found, owners = call('HMGET', slots, unpack(list)), {}, {}
  for i = 1, #list do
    if names[i] then
      local count = #found + 1
      found[count] = list[i]
      owners[count] = names[i]
    end
  end
  load_groups(owners, stored.group_active, stored.group_rate)
  for i = 1, #found do
    local g, hold_ms = known_groups[owners[i]], holds and holds[found[i]]
    if not g.touched then touch(g) end
    g.running = g.running - 1
    if hold_ms then
      g.hold = math.max(g.hold, us + hold_ms * 1000)
      if q.entry then note(q.entry, 'hold', found[i], g.name, int(ms + hold_ms)) end
    end
  end
  slot_count = slot_count - #found
  many('HDEL', slots, found)
end

-- take_slots gives slots to jobs. list is (id group ...). A job that another script has returned
-- to waiting may still have its old slot.
local function take_slots(claimed_ids, list)
  free_slots(claimed_ids)
  slot_count = slot_count + #claimed_ids
  if #list > 0 then list[#list + 1], list[#list + 2] = slot_counter, int(slot_count) end
  many('HSET', slots, list)
end
