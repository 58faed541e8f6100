package stuck

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A job can wait because of a job of another kind, although a worker for its own kind is free. In an ordered group,
// it may not overtake that job. And many jobs of other kinds at the front of the queue can keep claims from
// reaching it. The explanation must then name the other kind, because the remedy lies there.

// behindOtherKind returns the finding for a job that may not overtake the next job of its group, if that next job
// is of another kind. The job then waits for whatever the next job waits for.
func (s *scene) behindOtherKind(j *job) (f finding, stopped bool) {
	next := s.heads[j.nextInGroup]
	if next.state != queue.Waiting || next.Kind == j.Kind || next.Order == "" && j.Order == "" {
		return f, false
	}
	next.nextInGroup = "" // it was read later, when the group may have moved on
	own := s.judge(&next)
	what := fmt.Sprintf("job %s of kind %s, which comes first in the order of group %s and waits for %s", next.id, next.Kind, j.group(), own.For)
	f = finding{cause: Throttle, what: what, advice: own.Advice, since: j.advanced()}
	if own.Stuck {
		f.cause, f.after = Head, After
	}
	return f, true
}

// obstacleFor returns what may keep claims from reaching a ready job.
func (s *scene) obstacleFor(j *job) (store.Obstacle, bool) {
	o, found := store.ObstacleOf(s.QueueInfo, s.now)
	return o, found && o.Group == "" && o.Kind != j.Kind
}
