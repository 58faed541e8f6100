-- sync: changes the synced schedules of an app, all or none
-- KEYS  1 schedules HASH  2 meta HASH
-- ARGV  1 field (of the app in meta)  2 old (its value that the caller has read, '' if none)  3 new
--       4 version (a random text)  5 limit (of schedules)
--       then 3 per item: name, old (the record that the caller has read, '' if none), new ('' removes it)
-- REPLY OK ms | CHANGED ms (the field or a record is not the old one) | LIMIT ms
-- AGAIN OK: the field and the records are the new ones already
-- WHY   The field has the revision, so an older deployment cannot overtake a newer one. The comparison of the records
--       keeps a concurrent pause. A full Redis accepts the call, so that a deployment can remove the schedule that fills it.
local state = call('HGET', meta, ARGV[1]) or ''
if state ~= ARGV[2] and state ~= ARGV[3] then return {'CHANGED', int(ms)} end
local count, names = call('HLEN', schedules), {}
for i = 6, #ARGV, 3 do
  local found = call('HGET', schedules, ARGV[i]) or ''
  if found ~= ARGV[i + 1] and found ~= ARGV[i + 2] then return {'CHANGED', int(ms)} end
  if found ~= ARGV[i + 2] then append(names, ARGV[i]) end
  count = count + (ARGV[i + 2] == '' and 0 or 1) - (found == '' and 0 or 1)
end
if count > tonumber(ARGV[5]) then return {'LIMIT', int(ms)} end

call('HDEL', meta, '')
for i = 6, #ARGV, 3 do
  if ARGV[i + 2] == '' then
    call('HDEL', schedules, ARGV[i])
  else
    call('HSET', schedules, ARGV[i], ARGV[i + 2])
  end
end
call('HSET', meta, ARGV[1], ARGV[3])
set_schedule_version(ARGV[4], names)
return {'OK', int(ms)}
