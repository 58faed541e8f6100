-- dropreceipts: deletes the receipts of a finished transfer at once, because Redis is short of memory
-- KEYS  1 relayed ZSET  2 meta HASH
-- ARGV  per item a receipt
-- REPLY OK ms
-- AGAIN A repeat finds nothing left to delete.
-- WHY   When jobs move to this queue, arrive.lua stores a receipt for each, so that no job arrives twice. The receipts
--       normally stay for 10 more minutes (receipts.lua). This script frees their memory at once.
--
--       Another caller may have read the jobs before the transfer was finished, and without the receipts it would store
--       them a second time. So the script raises the counter receipt_drops, and arrive.lua refuses a caller that has
--       read an older count.
check_keys('ZCARD', relayed)
check_keys('HLEN', meta)

call('ZREM', relayed, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
call('HINCRBY', meta, 'receipt_drops', 1)
many('ZREM', relayed, ARGV)
return {'OK', int(ms)}
