package jobstore

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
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

const (
	maxFollows  = 10 // how often one call follows a job that keeps being moved
	maxSearched = 64 // in how many queues one search looks for a job
)

// Follow runs act, a call that names a job by its id, in the queue where the caller expects the job. If act fails
// because the job was moved away, Follow runs act again in the job's new queue. It returns the error of the last
// run of act, or a store.MovedError if c.Reach does not allow the new queue.
func (c *Client) Follow(ctx context.Context, queue, id string, act func(queue string) error) error {
	return c.FollowAfter(ctx, act(queue), queue, id, act)
}

// FollowAfter is Follow for a caller that has already run act once, with the result err.
//
// Two errors can mean that the job was moved. ErrNoJob is the obvious one. ErrWrongState is the other, because a
// move can leave the job's header behind in the old queue, where the job then seems to have ended.
func (c *Client) FollowAfter(ctx context.Context, err error, queue, id string, act func(queue string) error) error {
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
			return store.Wrap("follow", queue, id, failure)
		case home == "", home == queue && isRepeat:
			return err
		case !c.Reach.Allows(home):
			return store.Wrap("follow", queue, id, &store.MovedError{})
		}
		c.Reach.Report(home)
		isRepeat = home == queue
		queue = home
		err = act(queue)
	}
	return store.Wrap("follow", queue, id, &store.MovedError{})
}

// homeOf returns the queue that contains a job which a caller expected in the queue start. It returns "" if no
// move explains why the job is missing there. For a queue that has never been part of a move, which is the usual
// case, that takes only one read.
func (c *Client) homeOf(ctx context.Context, start, id string) (string, error) {
	targets, sources, err := c.Links(ctx, start)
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
		err = c.finish(ctx, sources, func(t store.Transfer) bool { return t.Target == start && moves(t, id) })
	}
	home := ""
	if err == nil {
		home, err = c.search(ctx, start, id, left)
	}
	// The ACL of the caller's Redis user may allow only the queue start. A refusal in another queue is then no
	// failure of the call: the job is out of the caller's reach, or it does not exist.
	switch kind, _ := store.Explain(err); {
	case kind == jobdata.ErrRefused && left.MovedTo != "":
		return "", &store.MovedError{}
	case kind == jobdata.ErrRefused:
		return "", nil
	}
	return home, err
}

// search returns the queue that contains a job, or "" if it finds none. A job can be moved several times, so the
// search is breadth-first: it looks in the queue start, then in the queues to which jobs were moved from start,
// then in their targets, and so on. left is the header that the move left behind in start, if there is one.
func (c *Client) search(ctx context.Context, start, id string, left jobdata.Header) (string, error) {
	queues := []string{start}
	for i := 0; i < min(len(queues), maxSearched); i++ {
		q := queues[i]
		h, err := c.header(ctx, q, id)
		if err == nil && h.MovedTo != "" {
			// The job has left q, but its transfer may be unfinished. Finish the transfer and read again, because
			// the job comes back to q if the target refuses it.
			if err = c.finish(ctx, []string{q}, func(t store.Transfer) bool { return moves(t, id) }); err == nil {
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
		targets, _, err := c.Links(ctx, q)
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
func (c *Client) header(ctx context.Context, queue, id string) (jobdata.Header, error) {
	headers, err := store.RepeatRead(ctx, c.Store, func() ([]jobdata.Header, error) { return c.Headers(ctx, queue, []any{id}) })
	if err != nil {
		return jobdata.Header{}, err
	}
	return headers[0], nil
}

// moves reports whether the job with this id is one of the jobs of a transfer.
func moves(t store.Transfer, id string) bool {
	return slices.ContainsFunc(t.Jobs, func(job store.TransferJob) bool { return job.ID == id })
}

// follow is Client.Follow for a call that also returns a value.
func follow[T any](ctx context.Context, c *Client, queue, id string, call func(queue string) (T, error)) (out T, _ error) {
	err := c.Follow(ctx, queue, id, func(queue string) (err error) {
		out, err = call(queue)
		return err
	})
	return out, err
}
