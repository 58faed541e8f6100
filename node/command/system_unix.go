//go:build unix

package command

import (
	"os"
	"syscall"
)

// Running programs as jobs needs signals and named pipes, which only Unix systems offer. These calls are kept here,
// so that the package still compiles on Windows, where system_windows.go replaces them.

func checkSystem() error { return nil }

func kill(pid int, s syscall.Signal) error { return syscall.Kill(pid, s) }

func makeFIFO(path string) error { return syscall.Mkfifo(path, 0o600) }

// highestOfNextFiles opens n files for a moment, and returns the highest descriptor number that one of them has
// got.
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
