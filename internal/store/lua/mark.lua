-- mark: checks and raises a node's marker on one master of a Redis Cluster
-- KEYS  1 markers ZSET
-- ARGV  1 owner (of the marker)  2 confirmed (the last value that Redis has returned to the node, or 0)
-- REPLY OK ms marker (its value now) lost (1: Redis has lost the confirmed value)
-- AGAIN A repeat is harmless, because a marker only rises.
-- WHY   A marker is a rising number that a node keeps on each master. If the node finds a lower number than Redis has
--       confirmed to it, that master has lost writes, for example in a failover. Heartbeats (beat.lua) check the marker
--       on the master that has the shared keys. This script does the same on each other master.
--
--       After a loss, the marker is not raised, so that a lost reply cannot hide the loss. See Marker in dataloss.go.
local marker, lost = read_marker(ARGV[1], ARGV[2])

call('ZREM', markers, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
if not lost then marker = raise_marker(ARGV[1], marker) end
return {'OK', int(ms), int(marker), lost and 1 or 0}
