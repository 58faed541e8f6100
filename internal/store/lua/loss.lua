-- loss: record that a master has lost data
-- KEYS  1 losses ZSET
-- ARGV  1 master (its address, '' without a cluster)  2 back (ms that it went back, 0 if unknown)
--       3 since (ms when the node sent its last confirmed marker)
-- REPLY OK ms
-- AGAIN nothing is added
-- WHY   Each node reports the same loss. A record that is newer than the node's last marker is about that loss. A member
--       is '<ms> <back> <master>', and its time is also its id. The score is 1 once it is silenced.
local MAX_LOSSES = 100
local all, taken, known, oldest = call('ZRANGE', losses, 0, -1), {}, false, nil
for _, member in ipairs(all) do
  local time, master = match(member, '^(%d+) %d+ (.*)$')
  time = tonumber(time or 0)
  known = known or master == ARGV[1] and time >= tonumber(ARGV[3]) and time <= ms + MAX_LOSSES
  taken[time] = true
  if not oldest or member < oldest then oldest = member end
end
local id = ms
while taken[id] do id = id + 1 end

call('ZREM', losses, '') -- opener
if not known then
  call('ZADD', losses, 0, int(id) .. ' ' .. ARGV[2] .. ' ' .. ARGV[1])
  if #all >= MAX_LOSSES then call('ZREM', losses, oldest) end
end
return {'OK', int(ms)}
