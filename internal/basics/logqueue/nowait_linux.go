package logqueue

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// noWaitWriter returns a function for Writer.writeNow, or nil if the file is neither a pipe nor a
// socket. The function asks Linux not to block in this one call, which leaves the mode of the file
// as it is for other processes. Old kernels refuse that for pipes, and the goroutine then writes all lines.
func noWaitWriter(f *os.File) func([]byte) int {
	info, err := f.Stat()
	if err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return nil
	}
	conn, err := f.SyscallConn()
	if err != nil {
		return nil
	}
	const atCurrentOffset = -1
	isRefused := false
	return func(text []byte) (written int) {
		if isRefused {
			return 0
		}
		_ = conn.Control(func(fd uintptr) { // the goroutine meets any error again, and counts the line
			n, err := unix.Pwritev2(int(fd), [][]byte{text}, atCurrentOffset, unix.RWF_NOWAIT)
			written, isRefused = max(n, 0), errors.Is(err, errors.ErrUnsupported)
		})
		return written
	}
}
