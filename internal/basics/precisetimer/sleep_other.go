//go:build !linux

package precisetimer

import "time"

// This package works around the late timers of Go on Linux (see sleep_linux.go). Other systems get no such
// workaround, so here Sleep is simply time.Sleep.

// TimerError is how much later than Sleep an ordinary timer can be. It is 0 here, because Sleep uses such a timer.
const TimerError = 0

// Sleep waits for d.
func Sleep(d time.Duration) { time.Sleep(d) }
