-- shorten: let the lock expire sooner, if it has not changed since look
-- KEYS  1 lock STRING
-- ARGV  1 head (as look gave it)  2 ttl_ms
-- REPLY DONE | CHANGED nothing was written
-- AGAIN DONE; the lock never gets more time
-- WHY   A holder that lives refreshes the lock as before. A pinned lock gets a TTL too, until its next refresh.
if string.sub(redis.call('MGET', KEYS[1])[1] or '', 1, 256) ~= ARGV[1] then return {'CHANGED'} end
local left = redis.call('PTTL', KEYS[1])
if left < 0 or left > tonumber(ARGV[2]) then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
return {'DONE'}
