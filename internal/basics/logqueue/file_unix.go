//go:build unix

package logqueue

import (
	"cmp"
	"errors"
	"io"
	"os"
	"syscall"
	"time"
)

// rawFile writes with the system call, because File.Write has two habits that do not suit a log.
// It ends the program if stderr is a pipe whose reader has gone. And it fails on a full pipe if
// another process, such as Node.js, has made the pipe non-blocking.
type rawFile struct{ file *os.File }

func fileWriter(f *os.File) io.Writer { return rawFile{f} }

// retryFullAfter is the pause before the next write to a full, non-blocking pipe.
const retryFullAfter = 5 * time.Millisecond

func (r rawFile) Write(text []byte) (written int, err error) {
	conn, err := r.file.SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := conn.Write(func(fd uintptr) (isDone bool) {
		written, err = writeWhole(int(fd), text)
		return true
	})
	return written, cmp.Or(closed, err)
}

func writeWhole(fd int, text []byte) (written int, _ error) {
	for written < len(text) {
		n, err := syscall.Write(fd, text[written:])
		switch {
		case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.EINTR):
			time.Sleep(retryFullAfter)
		case err != nil:
			return written, err
		case n == 0:
			return written, io.ErrShortWrite
		default:
			written += n
		}
	}
	return written, nil
}
