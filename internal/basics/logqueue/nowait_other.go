//go:build !linux

package logqueue

import "os"

// noWaitWriter returns nil, because only the Linux version can write a log line to a pipe without the risk of
// blocking (see nowait_linux.go). On other systems, the background goroutine of the log queue writes all lines, so
// that a reader who has stopped blocks only that goroutine.
func noWaitWriter(*os.File) func([]byte) int { return nil }
