//go:build unix

package statedir

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// On Unix the state directory is locked with flock. The system releases such a lock when its process ends, however
// it ends. So a process that gets the lock knows that the previous holder is gone.

// lock takes the lock on f without waiting. It returns ErrInUse if another process has the lock.
func lock(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrInUse
	}
	return err
}

func unlock(f *os.File) { _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }

// identify returns the numbers by which a file differs from its copies.
func identify(f *os.File) (device, inode uint64, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, 0, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, fmt.Errorf("no inode for %s", f.Name())
	}
	return uint64(st.Dev), uint64(st.Ino), nil
}
