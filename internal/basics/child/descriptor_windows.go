package child

import (
	"math"
	"syscall"
)

// descriptor is the type by which package syscall names an open file.
type descriptor = syscall.Handle

// FileLimit returns a number that no process reaches, because Windows has no such limit.
func FileLimit() int { return math.MaxInt32 }
