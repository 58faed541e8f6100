-- sync: creates, changes and removes the schedules of an app in one step, so that all changes happen or none
-- KEYS  1 schedules HASH  2 meta HASH
-- ARGV  1 field (the app's field in meta)  2 old (the value of that field as the caller has read it, or '')  3 new
--       4 version (a random text)  5 limit (the maximum number of schedules)
--       then 3 per item: name, old (the record that the caller has read, or ''), new ('' removes the schedule)
-- REPLY OK ms | CHANGED ms (the field or a record differs from old) | LIMIT ms (there would be too many schedules)
-- AGAIN A repeat returns OK, because the field and the records already have their new values.
-- WHY   A deployment syncs its app's list of schedules: the caller reads what is stored, computes the changes, and
--       sends them here. The script writes only if nothing has changed since that read. The app's field contains its
--       revision, so an older deployment cannot overwrite a newer one. The records are compared too, so that a
--       concurrent pause of a schedule is not lost.
--
--       A full Redis accepts the call, so that a deployment can remove the schedule whose jobs fill it.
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

call('HDEL', meta, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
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
