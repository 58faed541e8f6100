package store

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// An operator can move a job to another queue, while other programs still know the job by its old queue. For
// example, a web request enqueues a job in "mail" and waits for its result, and an operator moves the job to
// "mail-slow". The wait must not fail with "no such job". So a call by id follows the job: if the job is missing
// in the queue that the call names, the call looks for the job's new queue and is repeated there.
//
// Redis keeps no forwarding address for each moved job. Instead the hash meta of a queue contains two short lists:
// moved_to lists the queues to which jobs were moved from here, and moved_from the queues from which jobs came.
// A generated id is unique, so a job with that id in one of these queues is the wanted job. An id that a caller
// chose can belong to different jobs in two queues, so such a job also lists its former queues in its header.

// MovedError is the ErrNoJob of a job that was moved to another queue.
type MovedError struct {
	Queue string // the job's new queue; "" if the caller may not use that queue, or if it is not known
}

func (m *MovedError) Error() string {
	if m.Queue == "" {
		return jobdata.ErrNoJob.Error() + ": it was moved to another queue"
	}
	return jobdata.ErrNoJob.Error() + ": it was moved to queue " + m.Queue
}

func (m *MovedError) Unwrap() error { return jobdata.ErrNoJob }

const (
	maxFollows  = 10 // how often one call follows a job that keeps being moved
	maxSearched = 64 // in how many queues one search looks for a job
)

// Reach limits and reports the queues into which a call follows a job. The zero value allows every queue.
type Reach struct {
	// MayUse reports whether the caller may use a queue. A token of the HTTP API can be limited to some queues,
	// and must not reach a job in another queue only because the job was once in an allowed queue.
	MayUse func(queue string) bool

	// OnFollow is called with the job's new queue before the call is repeated there, so that the caller can name
	// the right queue in its reply or in the audit log.
	OnFollow func(queue string)
}

// Allows reports whether a call may follow a job into a queue.
func (r Reach) Allows(queue string) bool { return r.MayUse == nil || r.MayUse(queue) }

// Report calls OnFollow, if it is set.
func (r Reach) Report(queue string) {
	if r.OnFollow != nil {
		r.OnFollow(queue)
	}
}

// Link records in both queues that jobs are about to be moved from source to target, so that calls by id can
// follow these jobs. A job is stored in both queues for a moment, so Link also returns how many bytes are free:
// the smaller amount of the two queues' Redis servers.
func (c *Store) Link(ctx context.Context, source, target string) (free int64, _ error) {
	free = math.MaxInt32
	for _, link := range []struct{ queue, list, other string }{{source, "moved_to", target}, {target, "moved_from", source}} {
		r, err := RepeatRead(ctx, c, func() (Reply, error) { return c.Run(ctx, LinkScript, link.queue, link.list, link.other) })
		if err != nil {
			return 0, err
		}
		if r.Str(2) != "" {
			free = min(free, r.Int(2))
		}
	}
	return free, nil
}

// links reads what Link has recorded: the queues to which jobs were moved from a queue, and the queues from which
// jobs were moved into it.
func (c *Store) links(ctx context.Context, queue string) (targets, sources []string, _ error) {
	r, err := RepeatRead(ctx, c, func() (Reply, error) {
		return c.Redis.HMGet(ctx, c.Keys.Of(queue, "meta"), "moved_to", "moved_from").Result()
	})
	return strings.Fields(r.Str(0)), strings.Fields(r.Str(1)), err
}

// Follow runs a call by id, act, in the queue where the caller expects the job. If act fails because the job was
// moved away, Follow runs act again in the job's new queue. It returns the error of the last run of act, or a
// MovedError if reach does not allow the new queue.
func (c *Store) Follow(ctx context.Context, reach Reach, queue, id string, act func(queue string) error) error {
	return c.FollowAfter(ctx, reach, act(queue), queue, id, act)
}

// FollowAfter is Follow for a caller that has already run act once, with the result err.
//
// Two errors can mean that the job was moved. ErrNoJob is the obvious one. ErrWrongState is the other, because a
// move can leave the job's header behind in the old queue, where the job then seems to have ended.
func (c *Store) FollowAfter(ctx context.Context, reach Reach, err error, queue, id string, act func(queue string) error) error {
	// The search can find the job in the very queue where act has just failed, because the job may have arrived
	// there in between. That is worth one repeat. If the repeat fails too, its error is the true answer.
	isRepeat := false
	for range maxFollows {
		if !errors.Is(err, jobdata.ErrNoJob) && !errors.Is(err, jobdata.ErrWrongState) {
			return err
		}
		home, failure := c.homeOf(ctx, queue, id)
		switch {
		case failure != nil:
			return Wrap("follow", queue, id, failure)
		case home == "", home == queue && isRepeat:
			return err
		case !reach.Allows(home):
			return Wrap("follow", queue, id, &MovedError{})
		}
		reach.Report(home)
		isRepeat = home == queue
		queue = home
		err = act(queue)
	}
	return Wrap("follow", queue, id, &MovedError{})
}

// homeOf returns the queue that contains a job which a caller expected in the queue start. It returns "" if no
// move explains why the job is missing there. For a queue that has never been part of a move, which is the usual
// case, that takes only one read.
func (c *Store) homeOf(ctx context.Context, start, id string) (string, error) {
	targets, sources, err := c.links(ctx, start)
	if err == nil && len(targets)+len(sources) == 0 {
		return "", nil
	}
	var left jobdata.Header // what the queue start still stores under this id
	if err == nil {
		left, err = c.header(ctx, start, id)
	}
	// The job may be on its way into start, in a transfer that was interrupted. Finish that transfer first.
	isAbsent := left.Kind == "" || left.Removed
	if err == nil && isAbsent {
		err = c.finish(ctx, sources, func(t Transfer) bool { return t.Target == start && t.has(id) })
	}
	home := ""
	if err == nil {
		home, err = c.search(ctx, start, id, left)
	}
	// The ACL of the caller's Redis user may allow only the queue start. A refusal in another queue is then no
	// failure of the call: the job is out of the caller's reach, or it does not exist.
	switch kind, _ := Explain(err); {
	case kind == jobdata.ErrRefused && left.MovedTo != "":
		return "", &MovedError{}
	case kind == jobdata.ErrRefused:
		return "", nil
	}
	return home, err
}

// search returns the queue that contains a job, or "" if it finds none. A job can be moved several times, so the
// search is breadth-first: it looks in the queue start, then in the queues to which jobs were moved from start,
// then in their targets, and so on. left is the header that the move left behind in start, if there is one.
func (c *Store) search(ctx context.Context, start, id string, left jobdata.Header) (string, error) {
	queues := []string{start}
	for i := 0; i < min(len(queues), maxSearched); i++ {
		q := queues[i]
		h, err := c.header(ctx, q, id)
		if err == nil && h.MovedTo != "" {
			// The job has left q, but its transfer may be unfinished. Finish the transfer and read again, because
			// the job comes back to q if the target refuses it.
			if err = c.finish(ctx, []string{q}, func(t Transfer) bool { return t.has(id) }); err == nil {
				h, err = c.header(ctx, q, id)
			}
		}
		if err != nil {
			return "", err
		}
		// Two queues can contain different jobs with the same chosen id, so such a job must show that it came
		// from start: it names start among its former queues, or has the enqueue time of the header left there.
		namesStart := slices.Contains(strings.Split(h.Origins, ","), start)
		matchesHeader := left.MovedTo != "" && left.Enqueued == h.Enqueued
		isSame := q == start || !h.ChosenID || namesStart || matchesHeader
		if h.Kind != "" && h.MovedTo == "" && isSame {
			return q, nil
		}
		targets, _, err := c.links(ctx, q)
		if err != nil {
			return "", err
		}
		for _, target := range slices.Concat([]string{h.MovedTo}, targets) {
			if target != "" && !slices.Contains(queues, target) {
				queues = append(queues, target)
			}
		}
	}
	return "", nil
}

// header reads the header of one job. Its Kind is "" if the queue stores nothing under this id.
func (c *Store) header(ctx context.Context, queue, id string) (jobdata.Header, error) {
	headers, err := RepeatRead(ctx, c, func() ([]jobdata.Header, error) { return c.Headers(ctx, queue, []any{id}) })
	if err != nil {
		return jobdata.Header{}, err
	}
	return headers[0], nil
}

// has reports whether the job with this id is one of the jobs that the transfer moves.
func (t Transfer) has(id string) bool {
	return slices.ContainsFunc(t.Jobs, func(job TransferJob) bool { return job.ID == id })
}
