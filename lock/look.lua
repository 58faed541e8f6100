-- look: returns the type, the remaining time and the value of the lock's key
-- KEYS  1 lock STRING  2 deadline STRING (optional; see pin.lua)
-- ARGV  none
-- REPLY FREE | HELD type pttl head ms. pttl is the remaining time in ms: -1 if the key never expires, and 0 if a
--       pinned lock is overdue. head is the first 256 bytes of a string, and ms is Redis's present time.
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   redislock only reports that the key is taken. A candidate must also know whether the key will ever expire,
--       because otherwise no leader can be elected. A pinned lock has no TTL, so its remaining time is computed from
--       the key deadline.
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
