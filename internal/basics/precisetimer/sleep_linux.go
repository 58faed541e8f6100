package precisetimer

import (
	"syscall"
	"time"
)

// On Linux, time.Sleep can be over a millisecond late, because Go's timers wait in epoll, which counts whole
// milliseconds. The system call nanosleep is far more precise, so it serves for the last part of a wait that must
// end on time.

// TimerError is how late a timer of Go can be on a machine that is not busy.
const TimerError = 1200 * time.Microsecond

// Sleep waits for d, which should be about a millisecond, to within about
// 0.1 ms. A signal can end it early.
func Sleep(d time.Duration) {
	if d > 0 {
		t := syscall.NsecToTimespec(d.Nanoseconds())
		_ = syscall.Nanosleep(&t, nil)
	}
}
