package load

import (
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// In a soak, some jobs write output, which the run follows through the HTTP API. The judge demands that each
// follower gets the whole text, so these jobs are planned apart from the others. Their ids begin with
// evidence.WrittenPrefix, by which the followers find them.

const (
	writtenInSoak, failingWriters   = 150, 100 // per thousand: of the nodes' jobs, and of the jobs that write
	shortestWriting, longestWriting = 600 * time.Millisecond, 1400 * time.Millisecond
)

// writesInSoak draws whether the i-th job of a soak writes output, and if so plans the job. No cancel, removal or
// operator's retry is planned for such a job, so its follower must get a whole text.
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
