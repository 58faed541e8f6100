-- samplegroups: finds the groups that may have a large share of the waiting jobs; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 groups HASH
-- ARGV  1 count (of jobs that are read from the inbox; all, if there are no more)
-- REPLY OK ms middle (the group of the middle one of all sorted jobs, or '') inbox (its entries, with gaps)
--       read (how many of these were looked at) groups (name jobs ..., among those that were read)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   One group, such as a tenant, may have most of a queue's waiting jobs. This script finds candidates for such a
--       group without reading all jobs.
--
--       The jobs that are already sorted into lanes stand group by group in the sorted set waiting. So if one group
--       has more than half of them, the job in the middle belongs to that group. The other waiting jobs are called
--       the inbox. Their groups are only in their bodies, so the script reads a sample. The bodies stay in Redis.
local ranked, length = call('ZCOUNT', waiting, '-inf', int(lanes_start - 1)), call('LLEN', fifo)
local sorted, inbox, middle = call('ZCARD', waiting) - ranked, ranked + length, nil
if sorted > 0 then
  local at = int(ranked + floor(sorted / 2))
  local score = call('ZRANGE', waiting, at, at, 'WITHSCORES')[2]
  middle = call('HGET', groups, 'lane ' .. int(floor((score - lanes_start) / lane_size)))
end

-- entry_at returns the id at a position of the inbox, or nothing for a gap.
local function entry_at(at)
  if at < ranked then return call('ZRANGE', waiting, int(at), int(at))[1] end
  local id = call('LRANGE', fifo, int(at - ranked), int(at - ranked))[1]
  if call('SISMEMBER', gaps, id) == 0 then return id end
end

-- Redis walks to a position in a list, so a list with millions of entries gets a smaller sample.
local wanted = math.min(tonumber(ARGV[1]), math.max(floor(200000000 / (length + 1)), 20))
local names, counts, read, bytes = {}, {}, 0, 0
while read < math.min(wanted, inbox) and bytes <= 4 * most do
  -- Steps of the golden ratio cover the inbox evenly, also if large bodies end the sample early. Equal steps
  -- could meet only one of two groups that enqueue in turns.
  local id = entry_at(inbox <= wanted and read or floor((read * 0.6180339887498949) % 1 * inbox))
  local body = id and call('HGET', jobs, id)
  read = read + 1
  if body then
    local name = group_of(body)
    if not counts[name] then append(names, name) end
    counts[name], bytes = (counts[name] or 0) + 1, bytes + #body
  end
end
local out = {}
for _, name in ipairs(names) do append(out, name, counts[name]) end
return {'OK', int(ms), middle or '', inbox, read, out}
