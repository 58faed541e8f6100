package store

import (
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A queue can contain kinds that a node or worker cannot run. A claim normally skips these jobs to reach later
// ones. Sometimes it cannot, for example because such a job is the first of an ordered group. Jobs then wait
// although a worker is free, and an operator would not see why. So the script notes the obstacle in the queue's
// hash meta, and the overview and the check for stuck jobs read it from there.

// Obstacle describes waiting jobs that stopped a claim: the caller had a free worker, but could neither run their
// kind nor skip them. note_obstacle in lua/exchange/bookmarks.lua stores the last obstacle of a queue.
type Obstacle struct {
	Kind  string // the kind of a job that the caller could not run
	Group string // the ordered group whose later jobs are held back; "" if the claim gave up for another cause
	cause string
}

// obstacleKept is how long an obstacle counts after a claim has met it.
const obstacleKept = 30 * time.Second

// ObstacleOf returns the last obstacle of a queue, if a claim has met it within the last 30 seconds (obstacleKept).
// now must be a time of Redis's clock.
func ObstacleOf(q QueueInfo, now time.Time) (o Obstacle, found bool) {
	parts := strings.Fields(q.obstacle)
	if len(parts) < 3 || now.Sub(time.UnixMilli(jobdata.ParseInt(parts[0]))) > obstacleKept {
		return o, false
	}
	return Obstacle{cause: parts[1], Kind: parts[2], Group: strings.Join(parts[3:], "")}, true
}

// String returns the rest of a sentence that begins with "Jobs wait behind".
func (o Obstacle) String() string {
	switch o.cause {
	case "order":
		return fmt.Sprintf("a job of kind %s in the ordered group %s", o.Kind, o.Group)
	case "groups":
		return fmt.Sprintf("jobs of other kinds, such as %s, in more groups than a worker can look through", o.Kind)
	}
	return fmt.Sprintf("jobs of more kinds than a worker can pass over, such as %s", o.Kind)
}
