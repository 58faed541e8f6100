-- restore: undoes retire.lua for a removed queue that gets jobs again
-- KEYS  1 tries HASH  2 holders HASH  3 senders HASH  4 cancels SET  5 meta HASH  6 minutes HASH  7 wake LIST  8 poke LIST
--       9 log LIST  10 relayed ZSET
-- ARGV  1 client
-- REPLY OK ms was (1: the queue was marked as removed)
-- AGAIN A repeat changes nothing more.
-- WHY   A removed queue has the mark retired, and its remaining keys expire after an hour. A producer may still enqueue
--       there, and then gets the reply RETIRED. It registers the queue again, calls this script, and repeats the
--       enqueue. The script deletes the mark and the expiries, because the keys of a queue that is in use must not
--       expire.
local m = call('HMGET', meta, 'retired', 'log')
call('HLEN', tries) call('HLEN', holders) call('HLEN', senders) call('SCARD', cancels) call('HLEN', minutes)
call('LLEN', wake) call('LLEN', poke) call('ZCARD', relayed)
local entry = opened(m[2])
local sets = {tries, holders, senders, cancels, meta, minutes, wake, poke, relayed}

call('HDEL', meta, 'retired')
for i = 1, #sets do call('PERSIST', sets[i]) end
if entry and m[1] then note(entry, 'restore') end
tell(entry, 'restore', ARGV[1], '0')
return {'OK', int(ms), m[1] and '1' or '0'}
