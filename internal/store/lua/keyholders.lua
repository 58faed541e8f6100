-- keyholders: which jobs hold some unique keys; reads only
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 delayed ZSET  6 active HASH  7 dead ZSET  8 completed ZSET
--       9 cancelled ZSET  10 unique HASH
-- ARGV  per item the field of a key in unique
-- REPLY OK ms ids (one for each key, '' if it is free)
-- AGAIN the same
-- WHY   A job that the target of a transfer refuses loses its place, so the caller asks first.
local ids = {}
for i = 1, #ARGV do ids[i] = keyholder(call('HGET', unique, ARGV[i]) or '') or '' end
return {'OK', int(ms), ids}
