-- shorten: makes the lock expire sooner, unless it has changed since look.lua read it
-- KEYS  1 lock STRING
-- ARGV  1 head (as look.lua has returned it)  2 ttl_ms
-- REPLY DONE | CHANGED (nothing was written)
-- AGAIN A repeat returns DONE, and never gives the lock more time.
-- WHY   After Redis's clock was set back, the lock of a dead leader would last much too long: see leftover.go. A
--       candidate cannot know whether the holder is dead, so it shortens the lock instead of deleting it. A live holder
--       keeps the lock with its next refresh. A pinned lock gets a TTL too, until its next refresh.
if string.sub(redis.call('MGET', KEYS[1])[1] or '', 1, 256) ~= ARGV[1] then return {'CHANGED'} end
local left = redis.call('PTTL', KEYS[1])
if left < 0 or left > tonumber(ARGV[2]) then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
return {'DONE'}
