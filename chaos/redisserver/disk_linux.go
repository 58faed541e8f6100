package redisserver

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// limitFiles simulates a full disk for a running Redis, without a special mount or special rights. It sets the
// process's limit on file sizes (RLIMIT_FSIZE), so that a write beyond size bytes of any file fails. The size
// math.MaxUint64 lifts the limit. Server.Disk uses it.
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
