// Package child has what all starters of programs share: the handler of commands, and "kelpie cron".
package child

import (
	"fmt"
	"io"
	"os"
	"syscall"
)

// DescribeExit returns "exit 3" or "signal 9 (killed)".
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

// ReadRest copies what a pipe holds now, and does not wait. On a busy machine a deadline can pass before
// the output of a program was read. It reports whether all writers have closed the pipe.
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
