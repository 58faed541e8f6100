-- remove: deletes the lock's key, unless it has changed since look.lua read it
-- KEYS  1 lock STRING
-- ARGV  1 type  2 head (both as look.lua has returned them)
-- REPLY DONE | CHANGED (nothing was deleted)
-- AGAIN A repeat returns CHANGED.
-- WHY   An operator or a candidate first looks at the key, and then removes it if it blocks the election. In between, a
--       node may obtain the lock, and a plain DEL would take it away from that node. So the script compares and deletes
--       in one step.
local kind = redis.call('TYPE', KEYS[1])
kind = type(kind) == 'table' and kind.ok or kind
local head = kind == 'string' and redis.call('GETRANGE', KEYS[1], 0, 255) or ''
if kind == 'none' or kind ~= ARGV[1] or head ~= ARGV[2] then return {'CHANGED'} end
redis.call('DEL', KEYS[1])
return {'DONE'}
