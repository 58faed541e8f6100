-- report: stores progress and log lines of active jobs, and the time of this report
-- KEYS  1 jobs HASH  2 waiting ZSET  3 active HASH  4 cancels SET  5 progress HASH  6 lines HASH
-- ARGV  then 6 per job: id, token, progress ('<percent> <text>'; '' leaves it), total and new lines (see appended in the prelude),
--       worker (';<name>'; '' leaves it)
-- REPLY OK ms verdicts, from the first job on as far as the bytes go: O stored, X stored and marked to be cancelled, S stale
-- AGAIN the same; lines without a total are added again
-- WHY   Only the token of the current attempt may write, so a worker that was replaced changes nothing. This is also the
--       heartbeat of pull workers, so it must work when Redis is full.
call('HLEN', jobs) call('HLEN', active) call('HLEN', progress) call('HLEN', lines)
local marks, verdicts, bytes = call('SCARD', cancels), {}, 0

call('ZREM', waiting, '') -- opener
for i = 1, #ARGV, 6 do
  if bytes >= most then break end
  local id, token, value, total, text, worker = unpack(ARGV, i, i + 5)
  if call('HGET', active, id) ~= token then
    verdicts[#verdicts + 1] = 'S'
  else
    verdicts[#verdicts + 1] = marks > 0 and call('SISMEMBER', cancels, id) == 1 and 'X' or 'O'
    local owner, last_worker, last_value = match(call('HGET', progress, id) or '', '^(%S+ %S+) %d+(%S*) (.*)$')
    if owner == token and value == '' then value = last_value end
    if owner == token and worker == '' then worker = last_worker end
    call('HSET', progress, id, token .. ' ' .. int(ms) .. worker .. ' ' .. value)
    if text ~= '' then
      local body = call('HGET', jobs, id) or ''
      local all = appended(call('HGET', lines, id), match(body, '^%d+ %S+ %d+ %d (%d+)') or '0', token, total, text)
      call('HSET', lines, id, all)
      bytes = bytes + #body + #all
    end
  end
end
return {'OK', int(ms), table.concat(verdicts)}
