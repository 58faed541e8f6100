-- notices: lets one node at a time watch for problems, and stores which notifications that node has sent
-- KEYS  1 notices HASH
-- ARGV  1 watcher (the caller's id)  2 lease_ms  3 revision (of the record that the caller has read, or '' if none)
--       4 new revision ('' only takes or renews the lease)  5 new record
-- REPLY OK ms | TAKEN ms (another watcher has the lease) | CHANGED ms revision record (nothing was written)
-- AGAIN A repeat returns CHANGED if the first call has stored a new record, and otherwise OK.
-- WHY   Several nodes can send notifications about problems, but a person should get each message once. So one node,
--       the watcher, holds a lease, and keeps a record of what it has sent. If that node dies, the next watcher takes
--       the lease and continues from the record.
--
--       The lease only saves work. What protects the record is its revision: a late write by a former watcher cannot
--       replace a newer record. The script works on a full Redis, because that is one of the problems to report.
local watcher, leased_until, revision = unpack(call('HMGET', notices, 'watcher', 'until', 'revision'))
local left = (tonumber(leased_until or 0) or 0) - ms -- more than a lease if the clock was set back
if watcher ~= ARGV[1] and left > 0 and left <= tonumber(ARGV[2]) then return {'TAKEN', int(ms)} end
if (revision or '') ~= ARGV[3] then return {'CHANGED', int(ms), revision or '', call('HGET', notices, 'record') or ''} end
call('HDEL', notices, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
call('HSET', notices, 'watcher', ARGV[1], 'until', int(ms + ARGV[2]))
if ARGV[4] ~= '' then call('HSET', notices, 'revision', ARGV[4], 'record', ARGV[5]) end
return {'OK', int(ms)}
