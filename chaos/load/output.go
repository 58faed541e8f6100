package load

import (
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

const (
	writtenInSoak, failingWriters   = 150, 100 // shares of the nodes' jobs, and of those
	shortestWriting, longestWriting = 600 * time.Millisecond, 1400 * time.Millisecond
)

// writesInSoak draws whether the i-th job of a soak writes output, and plans it. Nobody cancels, removes
// or retries such a job, so its follower must get a whole text.
func (p *planner) writesInSoak(d *draft, i int) bool {
	if !p.s.Soak || !p.w.Written || d.Queue == p.s.PullQueue || !p.share(writtenInSoak) {
		return false
	}
	d.ID = fmt.Sprint(evidence.WrittenPrefix, i+1)
	d.Retention = max(retention, 2*p.s.Duration)
	d.Task.Writes, d.Task.Run = true, p.between(shortestWriting, longestWriting)
	if p.share(failingWriters) {
		d.Task.Acts, d.Max = []Act{Fail, OK}, most+1
	}
	return true
}
