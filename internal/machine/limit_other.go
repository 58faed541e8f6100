//go:build !linux

package machine

import "errors"

// limitFileSize needs the system call prlimit, which only Linux has: see limit_linux.go. The keeper runs only on
// Linux, so this stub exists just to let the program compile on other systems.
func limitFileSize(_, _ int64) error { return errors.ErrUnsupported }
