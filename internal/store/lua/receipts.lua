-- receipts: lets the given receipts expire in 10 minutes, and deletes receipts that have expired
-- KEYS  1 relayed ZSET
-- ARGV  per item a receipt: the uuid of a deleted row of an outbox, or a receipt of arrive.lua
-- REPLY OK ms
-- AGAIN A repeat starts the 10 minutes again.
-- WHY   enqueue.lua stores a receipt for each row of an outbox table, so that no row becomes a job twice. Once the
--       relay has deleted the rows from the table, it calls this script. The last step of a transfer does the same.
--
--       The receipts cannot be deleted at once, because another relay may have read the rows before they were deleted.
--       enqueue.lua refuses that relay's command 5 minutes after its read, so 10 minutes are enough. Each call deletes
--       up to twice as many expired receipts as it is given, so expired receipts cannot pile up.
local expired = call('ZRANGEBYSCORE', relayed, '-inf', int(ms), 'LIMIT', '0', int(2 * #ARGV))
local expiry, kept_receipts = int(ms + memory), {}
for i = 1, #ARGV do
  kept_receipts[2 * i - 1] = expiry
  kept_receipts[2 * i] = ARGV[i]
end

call('ZREM', relayed, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
many('ZREM', relayed, expired)
many('ZADD', relayed, kept_receipts)
return {'OK', int(ms)}
