-- oldest: how long the oldest waiting job has waited, and how many came and went; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 minutes HASH
-- ARGV  none
-- REPLY OK ms since (enqueued or due, in ms; '' if nothing waits) came went (jobs within the last minute)
-- AGAIN the same
-- WHY   The head of each class is its oldest; the bodies stay in Redis, only a number leaves it. Behind a hundred gaps
--       nobody looks: a claim drops them first. Jobs are counted by the minute, so of the last full minute only the
--       part counts that is less than a minute ago.
local jobs, waiting, fifo, gaps, minutes = unpack(KEYS)
local oldest
local function look(id)
  local body = id and call('HGET', jobs, id)
  local since = body and tonumber(match(options(body), ' d(%d+)') or match(body, '^%d+ %S+ %d+ %d (%d+)'))
  if since and (not oldest or since < oldest) then oldest = since end
end
local ids = call('LRANGE', fifo, 0, call('SCARD', gaps) > 0 and 99 or 0)
local gap = gapped(gaps, ids)
for i = 1, #ids do
  if not gap[ids[i]] then look(ids[i]) break end
end
for class_ = 0, 9 do
  look(call('ZRANGEBYSCORE', waiting, rank(class_, -281474976710656), '(' .. int(rank(class_ + 1, -281474976710656)), 'LIMIT', 0, 1)[1])
end
local minute = floor(ms / 60000)
local this, last = int(minute) .. ' ', int(minute - 1) .. ' '
local n = call('HMGET', minutes, this .. 'enqueued', this .. 'completed', this .. 'dead', this .. 'cancelled',
  last .. 'enqueued', last .. 'completed', last .. 'dead', last .. 'cancelled', this .. 'expired', last .. 'expired')
for i = 1, 10 do n[i] = tonumber(n[i] or 0) end
local part = 1 - ms % 60000 / 60000
local came, went = n[1] + part * n[5], n[2] + n[3] + n[4] + n[9] + part * (n[6] + n[7] + n[8] + n[10])
return {'OK', int(ms), oldest and int(oldest) or '', int(floor(came + 0.5)), int(floor(went + 0.5))}
