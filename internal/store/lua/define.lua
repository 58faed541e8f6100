-- define: sets, changes or removes a schedule
-- KEYS  1 schedules HASH  2 meta HASH
-- ARGV  1 name  2 old (the record that the caller has read, '' if none)  3 new ('' removes it)  4 version (a random text)
--       5 limit (of schedules)
-- REPLY OK ms | CHANGED ms (the record is not the old one) | LIMIT ms
-- AGAIN OK: the record is the new one already
-- WHY   The comparison keeps concurrent changes apart, such as a pause and a deployment. The version tells the sweeper to
--       read this schedule again. A full Redis refuses only a new schedule, so an operator can still pause or remove one.
local found = call('HGET', schedules, ARGV[1]) or ''
if found ~= ARGV[2] and found ~= ARGV[3] then return {'CHANGED', int(ms)} end
if found == '' and ARGV[3] ~= '' and call('HLEN', schedules) >= tonumber(ARGV[5]) then return {'LIMIT', int(ms)} end
call('HLEN', meta)

if found ~= '' then call('HDEL', schedules, ARGV[1]) end
if ARGV[3] ~= '' then call('HSET', schedules, ARGV[1], ARGV[3]) end
set_schedule_version(ARGV[4], {ARGV[1]})
return {'OK', int(ms)}
