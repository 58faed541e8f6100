
-- The rest of the exchange, from this file on, runs only for a queue with groups. lanes.lua describes its data.
-- Only the exchange sorts jobs into the lanes of their groups. Other scripts put new and returning jobs into the
-- inbox (fifo and waiting), as they do in a plain queue.
--
-- A group can have a limit of active jobs, so the exchange must know how many jobs of each group are active. Here a
-- slot is the record, in the hash slots, that an active job counts for its group. This file gives slots to claimed
-- jobs, and frees them when their attempts end. It also declares the state that the other files of this directory
-- share.
local stored = {} -- fields of meta
stored.group_active, stored.group_rate, stored.rate, stored.full, stored.freed, stored.turn, stored.lane, stored.check, stored.alarm,
  stored.lanes, stored.unsorted, stored.passed = unpack(queue.group_fields)
local last_turn, last_lane = tonumber(stored.turn or 0), tonumber(stored.lane or 0)
local unfinished = false -- sorting or checking must go on at once

-- touch marks a group, so that store_groups judges and stores it at the end of this call.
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

-- This field of the hash slots counts the slots. Its name is padded on purpose: a long name makes Redis build an
-- index for the hash, which it would otherwise search linearly.
local slot_counter = 'number of slots                                                  '
local slot_count = tonumber(call('HGET', slots, slot_counter) or 0)
stored.slot_count = slot_count

-- load_score returns the part of a score in turns that stands for the active jobs of a group.
local function load_score(running, weight)
  local load = (running - running % weight) / weight
  return (load < 1023 and load or 1023) * 549755813888
end

-- still_ready updates the counts of the groups that were ready before their jobs ended. Such a group stays ready,
-- so it only moves up in turns, and need not be loaded. ended has the number of ended attempts by group.
-- still_ready returns the names of the other groups.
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

-- The rate of the whole queue is a token bucket with the same fields as the bucket of a group.
local queue_bucket = {}
queue_bucket.every, queue_bucket.span = read_rate(stored.rate)
queue_bucket.full = math.min(tonumber(stored.full or 0), us + queue_bucket.span)

-- return_tokens gives the tokens of the group's and the queue's rate back for a job that was claimed but never
-- started. fence is the fence of that claim, which is also its time in µs.
--
-- Without that claim, a bucket might have been full until the queue's latest claim, and a full bucket gains
-- nothing. So the time between the two claims is deducted from the token. Otherwise more jobs could start at once
-- than the burst allows. A claim that was made under another rate gets nothing back.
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

-- free_slots frees the slots of the jobs in list, if they have any. holds maps the id of a job to the ms for which
-- its attempt holds the group, or to its negated fence if the attempt has not started.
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
  -- If many jobs belong to a few groups, the shortcut saves nothing, because the claim loads these groups anyway.
  if #found <= 2 * #names then names = still_ready(names, ended) end
  touch_all(names)
  for i = 1, #names do
    local g = known_groups[names[i]]
    g.running = g.running - ended[g.name]
  end
end

-- take_slots gives slots to the claimed jobs. list is (id group ...). It first frees their old slots, because a job
-- that another script has returned to waiting may still have one.
local function take_slots(claimed_ids, list)
  free_slots(claimed_ids)
  slot_count = slot_count + #claimed_ids
  if #list > 0 then list[#list + 1], list[#list + 2] = slot_counter, int(slot_count) end
  many('HSET', slots, list)
end

-- adopt_active_jobs gives slots to the jobs that were claimed before the queue had groups, so that they count
-- against a limit for the jobs without a group (the group '-').
local function adopt_active_jobs()
  local running_ids, list = call('HKEYS', active), {}
  for i = 1, #running_ids do append(list, running_ids[i], '-') end
  touch_all({'-'})
  take_slots(running_ids, list)
  known_groups['-'].running = known_groups['-'].running + #running_ids
end
