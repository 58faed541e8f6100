package machine

import "golang.org/x/sys/unix"

// limitFileSize makes the kernel end another process, without a core dump, if that process writes a file beyond
// size bytes. The keeper uses it on the child process in which Redis rewrites its append-only file, so that a
// rewrite cannot fill the disk and take Redis itself down.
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
