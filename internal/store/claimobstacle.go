package store

import (
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Obstacle describes waiting jobs that stopped a claim. The caller had a free worker, but could not take
// their kind, and the claim could not skip them to reach later jobs. note_obstacle in
// lua/exchange/bookmarks.lua stores the last obstacle of a queue.
type Obstacle struct {
	Kind  string // of a job that the caller could not take
	Group string // whose order holds later jobs back; "" if the claim has given up for another cause
	cause string
}

// obstacleKept is how long an obstacle counts after a claim has met it.
const obstacleKept = 30 * time.Second

// ObstacleOf returns the last obstacle of a queue, if a claim met it within obstacleKept. now is by
// Redis's clock.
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
