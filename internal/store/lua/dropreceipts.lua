-- dropreceipts: deletes the receipts of a finished transfer at once, for a Redis that is short of memory
-- KEYS  1 relayed ZSET  2 meta HASH
-- ARGV  per item a receipt
-- REPLY OK ms
-- AGAIN nothing more to delete
-- WHY   Another caller may have read the jobs before the transfer was finished. The counter makes arrive.lua refuse it.
check_keys('ZCARD', relayed)
check_keys('HLEN', meta)

call('ZREM', relayed, '') -- opener
call('HINCRBY', meta, 'receipt_drops', 1)
many('ZREM', relayed, ARGV)
return {'OK', int(ms)}
