
-- The rest is for grouped queues; lanes.lua describes their data. Only the exchange applies the
-- rules of groups. All other scripts put jobs into the inbox, as they do in a plain queue.
local stored = {} -- fields of meta
stored.group_active, stored.group_rate, stored.rate, stored.full, stored.freed, stored.turn, stored.lane, stored.check, stored.alarm,
  stored.lanes, stored.unsorted, stored.passed = unpack(queue.group_fields)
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

-- load_score returns the part of a score in turns that stands for the active jobs of a group.
local function load_score(running, weight)
  local load = (running - running % weight) / weight
  return (load < 1023 and load or 1023) * 549755813888
end

-- still_ready counts the ended jobs of groups that are ready. Such a group stays ready, so it only
-- moves up in turns and need not be loaded. It returns the other groups.
local function still_ready(names, ended)
  local fields, others, places, counters, emptied = {}, {}, {}, {}, {}
  for i = 1, #names do fields[i] = 'active ' .. names[i] end
  for i, counter in ipairs(read_fields(slots, fields)) do
    local name = names[i]
    local before, weight, place = match(counter or '', '^(%d+) (%d+) (%d+)$')
    if place and not known_groups[name] then
      before, weight = before + 0, weight + 0
      local running = before - ended[name]
      place = int(place - load_score(before, weight) + load_score(running, weight))
      append(places, place, name)
      if running > 0 then append(counters, fields[i], int(running) .. ' ' .. weight .. ' ' .. place) else append(emptied, fields[i]) end
    else
      others[#others + 1] = name
    end
  end
  many('ZADD', turns, places)
  many('HSET', slots, counters)
  many('HDEL', slots, emptied)
  return others
end

-- The token bucket of the queue has the fields of that of a group.
local queue_bucket = {}
queue_bucket.every, queue_bucket.span = read_rate(stored.rate)
queue_bucket.full = math.min(tonumber(stored.full or 0), us + queue_bucket.span)

-- return_tokens undoes what the claim with a fence has spent. A fence is a time (µs). A bucket may
-- have been full without that token until the last claim, so that much of the token is lost: else
-- more jobs could start at once than the burst allows. A claim under another rate returns nothing.
local function return_tokens(g, fence)
  stored.rate_fence = stored.rate_fence or tonumber(call('HGET', meta, 'rate_fence') or 0)
  if fence <= stored.rate_fence then return end
  for _, bucket in ipairs({g, queue_bucket}) do
    bucket.full = math.max(bucket.full - math.max(bucket.every - math.max(queue.fence - fence, 0), 0), 0)
  end
  if tonumber(stored.freed or 0) > ms and token_at(queue_bucket) <= us then
    stored.freed = ms
    call('HSET', meta, 'freed', int(ms))
  end
end

-- free_slots takes the slots of jobs back, if they have any. holds has the ms for which some of
-- them hold their groups, and the fences of those that have not started.
local function free_slots(list, holds)
  if #list == 0 or slot_count == 0 then return end
  local owners, found, names, ended = read_fields(slots, list), {}, {}, {}
  for i = 1, #list do
    local name = owners[i]
    if name then
      found[#found + 1] = list[i]
      if not ended[name] then names[#names + 1] = name end
      ended[name] = (ended[name] or 0) + 1
      if holds and holds[list[i]] then
        touch_all({name})
        local g, hold_ms = known_groups[name], tonumber(holds[list[i]])
        if hold_ms < 0 then
          return_tokens(g, -hold_ms)
        else
          g.hold = math.max(g.hold, us + hold_ms * 1000)
          if queue.entry then note(queue.entry, 'hold', list[i], name, int(ms + hold_ms)) end
        end
      end
    end
  end
  if #found == 0 then return end
  slot_count = slot_count - #found
  many('HDEL', slots, found)
  local share = math.min(wanted / #found, 2)
  for i = 1, #names do expected_jobs[names[i]] = math.ceil(ended[names[i]] * share) end
  if #found <= 2 * #names then names = still_ready(names, ended) end -- the claim loads a few busy groups anyway
  touch_all(names)
  for i = 1, #names do
    local g = known_groups[names[i]]
    g.running = g.running - ended[g.name]
  end
end

-- take_slots gives slots to jobs. list is (id group ...). A job that another script has returned
-- to waiting may still have its old slot.
local function take_slots(claimed_ids, list)
  free_slots(claimed_ids)
  slot_count = slot_count + #claimed_ids
  if #list > 0 then list[#list + 1], list[#list + 2] = slot_counter, int(slot_count) end
  many('HSET', slots, list)
end

-- adopt_active_jobs gives slots to the jobs that were claimed while the queue was plain, so that
-- a limit of the jobs without a group counts them.
local function adopt_active_jobs()
  local running_ids, list = call('HKEYS', active), {}
  for i = 1, #running_ids do append(list, running_ids[i], '-') end
  touch_all({'-'})
  take_slots(running_ids, list)
  known_groups['-'].running = known_groups['-'].running + #running_ids
end
