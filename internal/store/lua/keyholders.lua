-- keyholders: returns which jobs hold some unique keys; reads only
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 delayed ZSET  6 active HASH  7 dead ZSET  8 completed ZSET
--       9 cancelled ZSET  10 unique HASH
-- ARGV  per item the field of a unique key in the hash unique
-- REPLY OK ms ids (for each key the id of its holder, or '' if the key is free)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   When an operator moves a unique job to another queue, the target refuses the job if another job holds its key
--       there. The job then returns to its old queue, but has lost its position. So the caller first asks the target
--       with this script, and leaves such a job where it is.
local ids = {}
for i = 1, #ARGV do ids[i] = keyholder(call('HGET', unique, ARGV[i]) or '') or '' end
return {'OK', int(ms), ids}
