package session

import (
	"sync/atomic"
	"time"
)

// uptime adds up the time in which Redis has worked for one queue. After an outage a pull worker gets
// a whole lease again. Without a limit on this total, frequent stalls would repeat that for ever.
type uptime struct {
	total     atomic.Int64
	checkedAt time.Time // when the last check has ended
}

// note records a check of Redis that began at asked and has just ended. One goroutine calls it about
// once a second. The pause before a good check counts, but no more than a second of it, since this
// process may have stalled too.
func (u *uptime) note(asked time.Time, works bool) {
	if works && !u.checkedAt.IsZero() {
		u.total.Add(int64(min(asked.Sub(u.checkedAt), time.Second)))
	}
	u.checkedAt = time.Now()
}

// stopwatch measures the uptime since an event, such as a deadline or a worker's last heartbeat.
type stopwatch struct {
	began time.Time
	from  int64 // the total at that time
}

// read returns the uptime since the first call after the event. age is how long ago the event was,
// so a newer event starts the count again.
func (w *stopwatch) read(u *uptime, age time.Duration) time.Duration {
	total := u.total.Load()
	if age < time.Since(w.began) {
		w.began, w.from = time.Now(), total
	}
	return time.Duration(total - w.from)
}
