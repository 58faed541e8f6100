// Package putoff counts the jobs that a node has "put off": it has handed them back with a delay, and they are not
// due again yet. A node does that with retries while every attempt of their kind fails, and with jobs whose payload
// it cannot decode. Operators should see how many jobs wait for these reasons, but Redis has no count of them,
// because to Redis they are ordinary delayed jobs.
package putoff

import "github.com/kelpiehq/kelpie/internal/rules/blame"

// shownFor is how long the node keeps reporting a Count to operators after its last job is due. A job is not
// counted between its due time and its next claim, so without this time the reported problem would come and go.
const shownFor blame.Millis = 15_000

// Key names the jobs of one Count.
type Key struct{ Queue, Kind string }

// Count counts jobs until their due times. The zero value is ready to use. It is not safe for concurrent use.
type Count struct {
	jobs int
	// the number of jobs by the last tick in which they are not due; a tick is 100 ms (blame.DueEvery)
	byTick  map[int64]int
	tick    int64 // the oldest tick that has not passed yet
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

// IsCurrent reports whether the node should still report the jobs to operators.
func (c *Count) IsCurrent(now blame.Millis) bool { return now < c.lastDue+shownFor }
