-- notices: lets one node at a time watch for problems, and stores what it has reported
-- KEYS  1 notices HASH
-- ARGV  1 watcher  2 lease_ms  3 revision (that the caller has read, '' if none)  4 new revision ('' stores nothing)  5 new record
-- REPLY OK ms | TAKEN ms (another watcher has the lease) | CHANGED ms revision record (nothing was written)
-- AGAIN CHANGED after a new record, else OK
-- WHY   The lease only saves work. The revision keeps a late write from replacing a newer record.
--       A full Redis is a problem too, so this works on one.
local watcher, leased_until, revision = unpack(call('HMGET', notices, 'watcher', 'until', 'revision'))
local left = (tonumber(leased_until or 0) or 0) - ms -- more than a lease if the clock was set back
if watcher ~= ARGV[1] and left > 0 and left <= tonumber(ARGV[2]) then return {'TAKEN', int(ms)} end
if (revision or '') ~= ARGV[3] then return {'CHANGED', int(ms), revision or '', call('HGET', notices, 'record') or ''} end
call('HDEL', notices, '') -- opener
call('HSET', notices, 'watcher', ARGV[1], 'until', int(ms + ARGV[2]))
if ARGV[4] ~= '' then call('HSET', notices, 'revision', ARGV[4], 'record', ARGV[5]) end
return {'OK', int(ms)}
