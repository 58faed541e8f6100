-- groups: the state of some groups; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 delayed ZSET  5 active HASH  6 dead ZSET  7 completed ZSET
--       8 cancelled ZSET  9 meta HASH  10 groups HASH  11 slots HASH  12 tries HASH  13 unique HASH  14 unsorted SET
--       15 saved HASH
-- ARGV  per item: name
-- REPLY OK ms groups, from the first on as far as the bytes go. Each is a list: state, waiting jobs, active jobs, since (when its
--       oldest waiting job was enqueued or due, in ms; 0 without one), until (µs; the end of its hold, or its next token), head,
--       settings (as in the key groups), 1 if its new jobs stay unsorted, and for a dead head what retry_refusal returns.
--       Then the default limit and the default rate
-- AGAIN the same
-- WHY   The function that the exchange uses judges the groups here too. The bodies stay in Redis.
local default_limit, default_rate = unpack(call('HMGET', meta, 'group_active', 'group_rate'))
local bytes = 0

-- oldest_in_lane looks at the first job of each part of a lane.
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
