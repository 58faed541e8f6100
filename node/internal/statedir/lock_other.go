//go:build !unix

package statedir

import (
	"errors"
	"os"
)

// node.New refuses a state directory on Windows. These functions only let the package compile there.

func lock(*os.File) error { return errors.ErrUnsupported }

func unlock(*os.File) {}

func identify(*os.File) (device, inode uint64, err error) { return 0, 0, errors.ErrUnsupported }
