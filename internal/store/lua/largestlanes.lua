-- largestlanes: returns the groups that have more than a given number of waiting jobs in their lanes; reads only
-- KEYS  1 waiting ZSET  2 groups HASH
-- ARGV  1 lane (the first one to look at)  2 floor (a number of jobs)  3 part (of the name, in lower case; may be empty)
-- REPLY OK ms next (the lane at which the next call goes on; 0 at the end) groups (name jobs ...)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   An operator wants to see which groups have the most waiting jobs. Redis keeps no such ranking, because each
--       enqueue and each claim would have to pay for it. So this script searches the lanes. A lane holds the waiting
--       jobs of one group, and they are neighbours in the sorted set waiting.
--
--       Suppose that the argument floor is 100. The search can then skip 100 jobs at a time, without missing a lane
--       that has more than 100. The work of one call is bounded, and the caller raises floor as it finds larger lanes.
local lane, too_few, part = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3]
local skipped = math.min(too_few, 10000) -- Redis walks over the jobs that it skips
local found = {}
for _ = 1, math.ceil(1000 / (1 + skipped / 50)) do
  local from = int(lanes_start + lane * lane_size)
  local score = call('ZRANGEBYSCORE', waiting, from, '+inf', 'WITHSCORES', 'LIMIT', int(skipped), '1')[2]
  if not score then return {'OK', int(ms), 0, found} end
  lane = floor((score - lanes_start) / lane_size)
  local low = lanes_start + lane * lane_size
  local count = call('ZCOUNT', waiting, int(low), int(low + lane_size - 1))
  local name = count > too_few and call('HGET', groups, 'lane ' .. int(lane))
  if name and string.find(string.lower(name), part, 1, true) then append(found, name, count) end
  lane = lane + 1
end
return {'OK', int(ms), lane, found}
