// Package precisetimer sleeps until a given moment, to within about 0.1 ms. On Linux an ordinary timer of Go is up
// to 1.2 ms late, because epoll counts whole milliseconds. That matters for the sweeper, which promotes jobs at
// their due time, and for measurements that simulate a short network delay.
//
// Sleep cannot be cancelled, and blocks a thread of the operating system. So use it only for the last millisecond
// of a wait.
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
