// Package embedded adapts miniredis, the Redis in memory of queuetest and "kelpie dev".
package embedded

import (
	"strings"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
)

// ReportMemory makes a started miniredis answer INFO memory as a server with much room. Where the memory
// is unknown, a job keeps only 8,000 bytes of its output.
func ReportMemory(m *miniredis.Miniredis) {
	m.Server().SetPreHook(func(peer *server.Peer, command string, args ...string) bool {
		if !strings.EqualFold(command, "info") || len(args) != 1 || args[0] != "memory" {
			return false
		}
		peer.WriteBulk("# Memory\r\nused_memory:0\r\ntotal_system_memory:1099511627776\r\n")
		return true
	})
}
