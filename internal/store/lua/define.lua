-- define: creates, changes or removes one schedule
-- KEYS  1 schedules HASH  2 meta HASH
-- ARGV  1 name  2 old (the record that the caller has read, or '' if there was none)  3 new ('' removes the schedule)
--       4 version (a random text)  5 limit (the maximum number of schedules)
-- REPLY OK ms | CHANGED ms (the stored record differs from old) | LIMIT ms (there are too many schedules)
-- AGAIN A repeat returns OK, because the stored record already equals new.
-- WHY   Two programs can change a schedule at the same time, for example an operator who pauses it and a deployment. So
--       the script writes only if the record is still the one that the caller has read, and neither change overwrites
--       the other. The new version tells the sweeper to read this schedule again.
--
--       A full Redis refuses only a new schedule, so that an operator can still pause or remove one. That is why an
--       existing record is deleted before it is written: Redis refuses a script only at its first write, and always
--       allows a delete.
local found = call('HGET', schedules, ARGV[1]) or ''
if found ~= ARGV[2] and found ~= ARGV[3] then return {'CHANGED', int(ms)} end
if found == '' and ARGV[3] ~= '' and call('HLEN', schedules) >= tonumber(ARGV[5]) then return {'LIMIT', int(ms)} end
call('HLEN', meta)

if found ~= '' then call('HDEL', schedules, ARGV[1]) end
if ARGV[3] ~= '' then call('HSET', schedules, ARGV[1], ARGV[3]) end
set_schedule_version(ARGV[4], {ARGV[1]})
return {'OK', int(ms)}
