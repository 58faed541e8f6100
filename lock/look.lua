-- look: describe what the key of the lock holds
-- KEYS  1 lock STRING  2 deadline STRING (optional; see pin.lua)
-- ARGV  none
-- REPLY FREE | HELD type pttl (ms, -1 never, 0 overdue) head (the first 256 bytes of a string) ms (the time now)
-- AGAIN the same; it only reads
-- WHY   redislock reports that a lock is held, but not that it can never expire.
local kind = redis.call('TYPE', KEYS[1])
kind = type(kind) == 'table' and kind.ok or kind
if kind == 'none' then return {'FREE'} end
local head = kind == 'string' and redis.call('GETRANGE', KEYS[1], 0, 255) or ''
local ttl, now = redis.call('PTTL', KEYS[1]), redis.call('TIME')
local ms = now[1] * 1000 + math.floor(now[2] / 1000)
if ttl < 0 and KEYS[2] then
  local deadline, value = string.match(redis.call('GET', KEYS[2]) or '', '^(%d+) (.+)$')
  if value and string.sub(value, 1, 256) == head then ttl = math.max(deadline - ms, 0) end
end
return {'HELD', kind, ttl, head, ms}
