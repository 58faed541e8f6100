package stuck

import (
	"cmp"
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file answers the question "why is my job not running?" for the API, the dashboard and "kelpie jobs show".
// Redis stores no such reason. So Why reads the live nodes, the job's queue and its group once, and gives three
// answers from that reading: a word for programs, a sentence about the group, and the judgement of judge.go.
//
// For example, a job waits in a queue that has a limit of 2 and runs 2 jobs. Its word is "limit". If the queue is
// also paused, the word is "resume", because the job would not start even if a running job ended.
//
// The word is not the Cause of the judgement, because the two choose differently among several obstacles. Suppose
// that a job's group is blocked, and no node serves its queue. The word is "node", since the words go from the
// queue to the group. The Cause is Blocked, since no node could start the job before an operator has acted.

// Answer says why one job is not running. It is zero if the job has ended, or runs within its timeout.
type Answer struct {
	Wait
	Word     string // the field waits_for of the job's JSON, such as "limit"; "" unless the job is waiting or delayed
	HeldBack string // how its group or the rate of its queue holds a waiting job back, or ""
}

// JobView returns the JSON of a job, together with the answer why the job is not running.
func JobView(r queue.Record, a Answer) view.Job {
	v := view.JobOf(r)
	v.WaitsFor, v.HeldBack, v.Wait = a.Word, a.HeldBack, a.View()
	return v
}

// Why says why a job is not running. It takes the job's state from r, so pass a record that you have just read.
//
// If a key of the queue has the wrong type, Why returns the zero Answer and no error, so that an operator can
// still look at the job. It does the same for an active job if Redis refuses the read or a master is away, because
// an active job has no Word that could be missed.
func Why(ctx context.Context, c *queue.Client, r queue.Record) (Answer, error) {
	if !r.FinishedAt.IsZero() {
		return Answer{}, nil
	}
	a, err := readAnswer(ctx, c, r)
	needsNoWord := r.State != queue.Waiting && r.State != queue.Delayed
	canDoWithout := needsNoWord && isUnreadable(store.Of(c), err)
	if canDoWithout || errors.Is(err, queue.ErrWrongType) {
		return Answer{}, nil
	}
	return a, err
}

// OfJob is like Why, for a caller that does not show the Word. Whatever the job's state, it returns the zero
// Answer and no error if Redis refuses the read or a master is away.
func OfJob(ctx context.Context, c *queue.Client, r queue.Record) (Answer, error) {
	a, err := Why(ctx, c, r)
	if isUnreadable(store.Of(c), err) {
		return Answer{}, nil
	}
	return a, err
}

func readAnswer(ctx context.Context, c *queue.Client, r queue.Record) (a Answer, err error) {
	nodes, err := nodestore.Of(c).Nodes(ctx)
	if err != nil {
		return a, err
	}
	s, jobs, _, err := look(ctx, store.Of(c), r.Queue, cursors{}, []string{r.ID})
	if err != nil {
		return a, err
	}
	waits, err := s.judgeAll(ctx, store.Of(c), ServedBy(nodes), jobs)
	if err != nil {
		return a, err
	}
	if waits[0].Cause != Attempt {
		a.Wait = waits[0]
	}
	a.Word = s.word(r)
	if g, found := s.groupOf(r); found && r.State == queue.Waiting {
		a.HeldBack = view.HeldBack(s.QueueInfo, g, r.ID)
	}
	return a, nil
}

// groupOf returns the group of a waiting job. found is false if the queue has neither groups nor a rate, or if
// the job has stopped waiting since r was read.
func (s *scene) groupOf(r queue.Record) (g queue.GroupInfo, found bool) {
	g, found = s.groups[cmp.Or(r.Group, queue.NoGroup)]
	return g, found
}

// word returns Answer.Word. Users' programs compare these words, so neither a word nor the order of the cases may
// change.
func (s *scene) word(r queue.Record) string {
	lacksHandler := s.served.Queue(r.Queue) && !s.served.Kind(r.Queue, r.Kind)
	if r.State == queue.Delayed {
		switch {
		case r.WaitsFor != "":
			return "signal"
		case lacksHandler: // nodes without a handler keep postponing the job, so its due time is not the reason
			return "handler"
		case r.SnoozedForTurn:
			return "turn"
		case r.Stalls >= 2 && r.DueAt.Sub(s.now) <= reportWithin: // a suspect with a longer delay has another reason
			return "suspect"
		}
		return "time"
	}
	switch {
	case r.State != queue.Waiting:
		return ""
	case s.Paused:
		return "resume"
	case !s.served.Queue(r.Queue):
		return "node"
	case lacksHandler:
		return "handler"
	case s.Limit > 0 && s.Active >= s.Limit:
		return "limit"
	case s.served.Breaker(r.Queue, r.Kind) != nil:
		return "breaker"
	case s.isStoppedByGroup(r):
		return "group"
	case len(s.leftBy[r.ID]) > 0: // a node or worker that often fails the kind leaves this job to others
		return "breaker"
	}
	return "worker"
}

// isStoppedByGroup reports whether the group of a waiting job, or the rate of its queue, keeps the job from starting.
func (s *scene) isStoppedByGroup(r queue.Record) bool {
	g, found := s.groupOf(r)
	if !found {
		return false
	}
	// An idle group is no obstacle, because a new job counts only after a node has sorted it into its group.
	groupCannotStart := g.State != queue.GroupReady && g.State != queue.GroupIdle
	isBehindOtherJob := g.Head != "" && g.Head != r.ID // in an ordered group, only the head may run
	queueIsAtRate := s.Rate.Jobs > 0 && s.Throttled > 0
	// NoRoom means that the nodes cannot sort new jobs into the group at present.
	return groupCannotStart || g.NoRoom || isBehindOtherJob || queueIsAtRate
}
