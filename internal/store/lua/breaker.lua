-- breaker: lets a node or a pull worker pause a kind, if few enough others do
-- KEYS  1 open ZSET
-- ARGV  1 holder  2 places (how many may pause)  3 keep_ms
-- REPLY OK ms | TAKEN ms (others have all places, and the holder has none now)
-- AGAIN harmless: OK extends the place
-- WHY   Each kind has its own key open. A holder asks again and again, so it loses its place when it dies, and when
--       there are fewer places because other nodes have gone. This works on a full Redis.
local holder, places, keep_ms = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local expired = call('ZRANGEBYSCORE', open, '-inf', int(ms))

call('ZREM', open, '') -- opener
call('ZREM', open, holder)
many('ZREM', open, expired)
if call('ZCARD', open) >= places then return {'TAKEN', int(ms)} end
call('ZADD', open, int(ms + keep_ms), holder)
call('PEXPIRE', open, keep_ms)
return {'OK', int(ms)}
