package node

import (
	"os"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// TestMain runs a node instead of the tests where child.spawn asks for it. Most
// tests here wait for timers of seconds.
func TestMain(m *testing.M) {
	if order := os.Getenv(childEnv); order != "" {
		os.Exit(runChild(order))
	}
	// Tests with a node in virtual time do not call t.Parallel. They compute without a pause, and
	// would starve the nodes that run in real time.
	redistest.SideBySide(sideBySide)
	redistest.Main(m)
}

// sized returns how often a test repeats something: n times, and a quarter of that with -short.
func sized(n int) int {
	if testing.Short() {
		return n / 4
	}
	return n
}
