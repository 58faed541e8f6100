-- promote: delayed and due -> waiting
-- KEYS  1 waiting ZSET  2 fifo LIST  3 gaps SET  4 delayed ZSET  5 active HASH  6 meta HASH  7 minutes HASH  8 wake LIST
--       9 log LIST
-- ARGV  1 epoch  2 most (jobs at a time, at most 100)
-- REPLY OK ms moved next (µs until the next one is due, '' if none) | FENCED ms epoch
-- AGAIN nothing more to move
-- WHY   Redis's clock decides here what is due, so no job is early. The score contains the class, so no body must be
--       read.
local last_epoch, paused, limit, logged = unpack(call('HMGET', meta, 'epoch', 'paused', 'limit', 'log'))
if tonumber(last_epoch or 0) > tonumber(ARGV[1]) then return {'FENCED', int(ms), last_epoch} end
local due = call('ZRANGEBYSCORE', delayed, '-inf', '(' .. int(ms + 1), 'WITHSCORES', 'LIMIT', 0, math.min(100, ARGV[2]))
local running = call('HLEN', active)
check_keys('HLEN', minutes)
check_keys('ZCARD', waiting)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)
promote_due(due, entry)

call('ZREM', waiting, '') -- opener
write_moves()
add_count('promoted', #due / 2)
if last_epoch ~= ARGV[1] then call('HSET', meta, 'epoch', ARGV[1]) end
ring(paused, limit, running)
tell(entry, 'promote', '-', ARGV[1], last_epoch ~= ARGV[1])
local next_score = call('ZRANGE', delayed, 0, 0, 'WITHSCORES')[2]
return {'OK', int(ms), #due / 2, next_score and int(math.max(due_and_class(next_score) * 1000 - us, 0)) or ''}
