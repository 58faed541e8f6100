-- kinderrors: adds the errors that a node has counted to those of each kind since its last completion
-- KEYS  1 kinderrors HASH  2 worked ZSET
-- ARGV  1 kept_ms  then 6 per item: kind  first_ms  last_ms  errors (0 if the kind has completed)  job  error
-- REPLY OK ms
-- AGAIN A repeat would count the errors twice, so no caller repeats the call.
-- WHY   A broken kind may cause only a few errors on each node, so the nodes add up their errors here, where the
--       overview finds them. historystore/kinderrors.go describes the format.
--
--       A completion of the kind on any node, also of an older release, shows in the sorted set worked, and the errors
--       before it no longer count. The hash has at most 200 kinds, and a further kind replaces a random one. The script
--       works on a full Redis.
local MAX_ERROR_KINDS, SEVERAL_JOBS, CLOCK_TOLERANCE_MS = 200, '*', 60000
local known_kinds = call('HLEN', kinderrors)
call('ZREM', worked, '') -- opener
for i = 2, #ARGV, 6 do
  local kind, first, last, errors, job, text = unpack(ARGV, i, i + 5)
  first, last, errors = tonumber(first), tonumber(last), tonumber(errors)
  local completed_at = tonumber(call('ZSCORE', worked, 'last ' .. kind) or 0)
  if completed_at > ms + CLOCK_TOLERANCE_MS then completed_at = 0 end -- the clock was set back
  local stored = call('HGET', kinderrors, kind)
  local old_first, old_last, old_errors, old_job = match(stored or '', '^(%d+) (%d+) (%d+) (%S+)')
  local still_counts = old_first and tonumber(old_first) > completed_at and tonumber(old_last) <= ms + CLOCK_TOLERANCE_MS
  if errors > 0 and first > completed_at then
    if still_counts then
      first, last, errors = math.min(first, old_first), math.max(last, old_last), errors + old_errors
      if job ~= old_job then job = SEVERAL_JOBS end
    elseif not stored and known_kinds >= MAX_ERROR_KINDS then
      call('HDEL', kinderrors, call('HRANDFIELD', kinderrors))
    elseif not stored then
      known_kinds = known_kinds + 1
    end
    call('HSET', kinderrors, kind, int(first) .. ' ' .. int(last) .. ' ' .. int(errors) .. ' ' .. job .. ' ' .. text)
  elseif stored and (errors == 0 or not still_counts) then
    call('HDEL', kinderrors, kind)
  end
end
call('PEXPIRE', kinderrors, ARGV[1])
return {'OK', int(ms)}
