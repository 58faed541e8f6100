-- loss: records that a Redis master has lost data, unless another node has already recorded that loss
-- KEYS  1 losses ZSET
-- ARGV  1 master (its address, or '' without a Redis Cluster)  2 back (by how many ms the data went back; 0 if unknown)
--       3 since (ms when the node sent its last confirmed marker)
-- REPLY OK ms
-- AGAIN A repeat adds nothing.
-- WHY   Redis can lose its newest writes in a crash or a failover. Each node notices that by its marker (see
--       dataloss.go), and reports it here, so that operators see it as a problem. All nodes report the same loss, but
--       it must be listed only once. So the script adds nothing if this master has a record that is newer than the
--       node's last confirmed marker, because that record is about the same loss.
--
--       A member of losses is '<ms> <back> <master>', and its time also serves as its id. Its score becomes 1 when an
--       operator silences it. The last 100 losses are kept.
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

call('ZREM', losses, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
if not known then
  call('ZADD', losses, 0, int(id) .. ' ' .. ARGV[2] .. ' ' .. ARGV[1])
  if #all >= MAX_LOSSES then call('ZREM', losses, oldest) end
end
return {'OK', int(ms)}
