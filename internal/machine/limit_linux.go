package machine

import "golang.org/x/sys/unix"

// limitFileSize makes the kernel end a process that writes beyond size, without a core dump.
func limitFileSize(pid, size int64) error {
	if err := unix.Prlimit(int(pid), unix.RLIMIT_CORE, &unix.Rlimit{}, nil); err != nil {
		return err
	}
	var limit unix.Rlimit
	if err := unix.Prlimit(int(pid), unix.RLIMIT_FSIZE, nil, &limit); err != nil {
		return err
	}
	limit.Cur = min(uint64(size), limit.Max)
	return unix.Prlimit(int(pid), unix.RLIMIT_FSIZE, &limit, nil)
}
