// Package child contains the helpers for starting other programs as child processes. Two parts of Kelpie run
// programs as jobs, and share these helpers: the handler for commands on a node, and "kelpie cron". The helpers
// describe how a program has ended, read the last of its output, and keep it from inheriting open files.
package child

import (
	"fmt"
	"io"
	"os"
	"syscall"
)

// DescribeExit says how a program has ended, such as "exit 3" or "signal 9 (killed)".
func DescribeExit(state *os.ProcessState) string {
	status, ok := state.Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() {
		return fmt.Sprintf("exit %d", state.ExitCode())
	}
	s := fmt.Sprintf("signal %d (%v)", int(status.Signal()), status.Signal())
	if status.CoreDump() {
		s += ", core dumped"
	}
	return s
}

// ReadRest copies what a pipe holds at this moment to w, without waiting for more. Call it after a read has timed
// out, because on a busy machine the deadline can pass before the program's output has been read. It reports
// whether all writers have closed the pipe.
func ReadRest(pipe *os.File, w io.Writer) (isClosed bool) {
	raw, err := pipe.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		buf := make([]byte, 64<<10)
		for range 32 { // more than a pipe holds; a background process may write for ever
			n, err := syscall.Read(descriptor(fd), buf)
			if n <= 0 {
				isClosed = err == nil
				return
			}
			_, _ = w.Write(buf[:n])
		}
	})
	return isClosed
}

// FilesNeeded estimates how many files a node has open: 5 for each running program, one for each queue, and 200
// for Redis, gossip and HTTP.
func FilesNeeded(programs, queues int) int { return 5*programs + queues + 200 }
