-- receipts: lets the receipts of deleted rows expire in 10 minutes, and deletes expired ones
-- KEYS  1 relayed ZSET
-- ARGV  per item the uuid of a row
-- REPLY OK ms
-- AGAIN the 10 minutes count anew
-- WHY   Another relay may have read the rows before they were deleted. enqueue refuses its command 5 minutes after that
--       read, so the receipts outlive it. A call deletes more receipts than it keeps, so the key cannot grow.
local expired = call('ZRANGEBYSCORE', relayed, '-inf', int(ms), 'LIMIT', '0', int(2 * #ARGV))
local expiry, kept_receipts = int(ms + memory), {}
for i = 1, #ARGV do
  kept_receipts[2 * i - 1] = expiry
  kept_receipts[2 * i] = ARGV[i]
end

call('ZREM', relayed, '') -- opener
many('ZREM', relayed, expired)
many('ZADD', relayed, kept_receipts)
return {'OK', int(ms)}
