//go:build !linux

package precisetimer

import "time"

// TimerError is 0: here a timer of Go is as precise as Sleep.
const TimerError = 0

// Sleep waits for d.
func Sleep(d time.Duration) { time.Sleep(d) }
