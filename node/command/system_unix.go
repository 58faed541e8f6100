//go:build unix

package command

import (
	"os"
	"syscall"
)

func checkSystem() error { return nil }

func kill(pid int, s syscall.Signal) error { return syscall.Kill(pid, s) }

func makeFIFO(path string) error { return syscall.Mkfifo(path, 0o600) }

// highestOfNextFiles opens n files for a moment, and returns the highest number that one of them has got.
func highestOfNextFiles(n int) (highest int, err error) {
	for range n {
		fd, err := syscall.Open(os.DevNull, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		if err != nil {
			return 0, err
		}
		defer syscall.Close(fd)
		highest = max(highest, fd)
	}
	return highest, nil
}
