// Package precisetimer sleeps until a moment to within about 0.1 ms. On Linux a
// timer of Go is up to 1.2 ms late, since epoll counts whole milliseconds.
//
// Sleep cannot be cancelled and blocks an operating system thread. Use it for
// the last millisecond only.
package precisetimer

import "time"

// SleepUntil returns at t, or up to about 0.1 ms later. An ordinary timer covers
// all but the last millisecond.
func SleepUntil(t time.Time) {
	if left := time.Until(t) - TimerError; left > 0 {
		time.Sleep(left)
	}
	Sleep(time.Until(t))
	if left := time.Until(t); left > 0 { // a signal interrupted Sleep
		time.Sleep(left)
	}
}
