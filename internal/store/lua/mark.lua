-- mark: check and raise a node's marker on a master of a cluster that gets no heartbeats
-- KEYS  1 markers ZSET
-- ARGV  1 owner  2 confirmed (the last value that Redis returned, or 0)
-- REPLY OK ms marker (its value now) lost (1: Redis has lost the confirmed value)
-- AGAIN harmless: a marker only rises
-- WHY   See Marker in dataloss.go.
local marker, lost = read_marker(ARGV[1], ARGV[2])

call('ZREM', markers, '') -- opener
if not lost then marker = raise_marker(ARGV[1], marker) end
return {'OK', int(ms), int(marker), lost and 1 or 0}
