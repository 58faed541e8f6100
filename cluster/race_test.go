//go:build race

package cluster

import "runtime"

// All timers of a synctest bubble share one context of the race detector (Go 1.26). It crashes if
// two threads fire timers at once, which many members in one bubble sometimes do.
func init() { runtime.GOMAXPROCS(1) }
