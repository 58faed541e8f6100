//go:build unix

package child

import (
	"math"
	"syscall"
)

// descriptor is the type by which package syscall names an open file.
type descriptor = int

// FileLimit returns how many files this process may have open at present.
func FileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
