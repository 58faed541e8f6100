// Package embedded adapts miniredis, the in-memory Redis with which queuetest and "kelpie dev" run without a Redis
// server. Kelpie asks Redis how much memory is free before it stores a job's output, and miniredis does not say.
// This package supplies the answer, so that a job keeps as much output in a test as in production.
package embedded

import (
	"strings"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
)

// ReportMemory makes a started miniredis answer INFO memory like a server with 1 TiB of free memory. Without that
// answer, Kelpie could not tell how much room Redis has, and would keep only 8,000 bytes of a job's output.
func ReportMemory(m *miniredis.Miniredis) {
	m.Server().SetPreHook(func(peer *server.Peer, command string, args ...string) bool {
		if !strings.EqualFold(command, "info") || len(args) != 1 || args[0] != "memory" {
			return false
		}
		peer.WriteBulk("# Memory\r\nused_memory:0\r\ntotal_system_memory:1099511627776\r\n")
		return true
	})
}
