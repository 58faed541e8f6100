-- groups: returns the state of some groups of a queue; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 delayed ZSET  5 active HASH  6 dead ZSET  7 completed ZSET
--       8 cancelled ZSET  9 meta HASH  10 groups HASH  11 slots HASH  12 tries HASH  13 unique HASH  14 unsorted SET
--       15 saved HASH
-- ARGV  per item: the name of a group
-- REPLY OK ms groups default_limit default_rate. groups has a list for each of the first names, up to 1 MiB read:
--         - the state, as judge_group in lanes.lua returns it
--         - the numbers of waiting and of active jobs
--         - when (ms) the oldest waiting job was enqueued or due, or 0 if no job waits
--         - when (µs) the group's hold ends, or its rate allows the next job
--         - the id of its head, and its settings as the key groups stores them
--         - 1 if its new jobs have found no room in a lane: see exchange/groups/unsorted.lua
--         - for a blocked group, why its dead head cannot be retried: see retry_refusal
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   An operator wants to know why the jobs of a group do not start: the group may be paused, at its limit, or
--       blocked by a dead job. The script gets that state from judge_group, the function that decides it for claims, so
--       both always agree. The bodies of the jobs stay in Redis.
local default_limit, default_rate = unpack(call('HMGET', meta, 'group_active', 'group_rate'))
local bytes = 0

-- oldest_in_lane returns since when (ms) the oldest job of a group has waited. The group's lane has one part for
-- each priority, and only the first job of each part is read.
local function oldest_in_lane(g)
  local from, to, since = g.low, int(g.low + lane_size - 1), nil
  while true do
    local id, score = unpack(call('ZRANGEBYSCORE', waiting, int(from), to, 'WITHSCORES', 'LIMIT', '0', '1'))
    if not id then return since end
    local body = call('HGET', jobs, id) or ''
    local due, size = ready_at(saved, id, body)
    if due and (not since or due < since) then since = due end
    bytes = bytes + #body + size
    from = score - score % lane_part + lane_part
  end
end

load_groups(ARGV, default_limit, default_rate)
local out = {}
for i = 1, #ARGV do
  if bytes >= most then break end
  local g = known_groups[ARGV[i]]
  local state, id = judge_group(g)
  local count = id and call('ZCOUNT', waiting, int(g.low), int(g.low + lane_size - 1)) or 0
  local free_at = math.max(g.hold, g.every > 0 and token_at(g) or 0)
  out[i] = {state, count, g.running, int(id and oldest_in_lane(g) or 0), int(free_at), g.head or '', call('HGET', groups, 'set ' .. g.name) or '',
    call('SISMEMBER', unsorted, g.name)}
  if state == 'blocked' then
    local body = call('HGET', jobs, g.head) or ''
    bytes = bytes + #body
    append(out[i], retry_refusal(body))
  end
end
return {'OK', int(ms), out, default_limit or '', default_rate or ''}
