// Package putoff counts the jobs that a node has handed back with a delay, and that are not due again yet. Redis
// has no count of them, because to Redis they are ordinary delayed jobs.
package putoff

import "github.com/kelpiehq/kelpie/internal/rules/blame"

// shownFor is how long a Count stays in the node's description after its last job is due. Otherwise a problem would
// come and go, since a job is not counted between its due time and its next claim.
const shownFor blame.Millis = 15_000

// Key names the jobs of one Count.
type Key struct{ Queue, Kind string }

// Count counts jobs until their due times. The zero value is ready to use. It is not safe for concurrent use.
type Count struct {
	jobs    int
	byTick  map[int64]int // the jobs by the last tick in which they are not due; a tick lasts blame.DueEvery
	tick    int64         // earlier ticks have passed
	lastDue blame.Millis
}

// Add counts a job until it is due.
func (c *Count) Add(now, due blame.Millis) {
	if c.Jobs(now) == 0 {
		c.byTick, c.tick = map[int64]int{}, now/blame.DueEvery
	}
	c.jobs++
	c.byTick[max((due-1)/blame.DueEvery, c.tick)]++ // the clock may have been set back
	c.lastDue = max(c.lastDue, due)
}

// Jobs returns how many of the jobs are not due yet.
func (c *Count) Jobs(now blame.Millis) int {
	for ; c.jobs > 0 && c.tick < now/blame.DueEvery; c.tick++ {
		c.jobs -= c.byTick[c.tick]
		delete(c.byTick, c.tick)
	}
	return c.jobs
}

// IsCurrent reports that operators should still hear of the jobs.
func (c *Count) IsCurrent(now blame.Millis) bool { return now < c.lastDue+shownFor }
