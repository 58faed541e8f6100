package session

import (
	"sync/atomic"
	"time"
)

// A pull worker cannot send heartbeats or results while Redis is down, so after an outage the node gives the worker
// a whole lease of time again. If Redis stalls briefly every few seconds, that would repeat forever, and the jobs
// of a crashed worker would never be recovered. So the node also adds up the time in which Redis has worked, and
// stops extending a lease once that total is large enough. The two types here measure that time.

// uptime adds up the time in which Redis has worked for one queue.
type uptime struct {
	total     atomic.Int64
	checkedAt time.Time // when the last check has ended
}

// note records a check of Redis that began at asked and has just ended. One goroutine calls it about once a second.
// If the check succeeded, the pause before it counts as uptime. At most a second of that pause counts, because this
// process may have been frozen too.
func (u *uptime) note(asked time.Time, works bool) {
	if works && !u.checkedAt.IsZero() {
		u.total.Add(int64(min(asked.Sub(u.checkedAt), time.Second)))
	}
	u.checkedAt = time.Now()
}

// stopwatch measures the uptime since an event, such as a deadline or a worker's last heartbeat.
type stopwatch struct {
	began time.Time
	from  int64 // the total uptime at began
}

// read returns the uptime that has passed since the first call of read after the event. age is how long ago the
// event was. If age shows that a newer event has happened, the count starts again at 0.
func (w *stopwatch) read(u *uptime, age time.Duration) time.Duration {
	total := u.total.Load()
	if age < time.Since(w.began) {
		w.began, w.from = time.Now(), total
	}
	return time.Duration(total - w.from)
}
