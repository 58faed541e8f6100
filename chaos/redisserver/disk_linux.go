package redisserver

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// limitFiles keeps a process from writing beyond size bytes of any file. math.MaxUint64
// lifts the limit.
func limitFiles(pid int, size uint64) error {
	var limit unix.Rlimit
	err := unix.Prlimit(pid, unix.RLIMIT_FSIZE, nil, &limit)
	if err == nil {
		limit.Cur = min(size, limit.Max)
		err = unix.Prlimit(pid, unix.RLIMIT_FSIZE, &limit, nil)
	}
	if err != nil {
		return fmt.Errorf("limit of the files of process %d: %w", pid, err)
	}
	return nil
}
