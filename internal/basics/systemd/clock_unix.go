//go:build unix

package systemd

import (
	"time"

	"golang.org/x/sys/unix"
)

// monotonic reads CLOCK_MONOTONIC, which is also the clock of systemd. When a node tells systemd that it begins a
// reload, the message must carry the time by that clock. Package time does not reveal that value, so this makes the
// system call.
func monotonic() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // this clock exists on every system with the protocol
	return time.Duration(t.Nano())
}
