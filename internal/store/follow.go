package store

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
)

// A call by id follows a job that has moved to another queue. The hash meta of a queue has two short
// lists for that: moved_to has the targets of its moves, and moved_from the sources. A generated id
// belongs to one job. A job with a chosen id names the queues that it has left in its header.

// MovedError is ErrNoJob for a job that has left for another queue.
type MovedError struct {
	Queue string // "" if the caller may not use it
}

func (m *MovedError) Error() string {
	if m.Queue == "" {
		return ErrNoJob.Error() + ": it was moved to another queue"
	}
	return ErrNoJob.Error() + ": it was moved to queue " + m.Queue
}

func (m *MovedError) Unwrap() error { return ErrNoJob }

const (
	maxFollows  = 10 // moves of a job during one call
	maxSearched = 64 // queues in which a call looks for a job
)

// Link prepares a transfer. It returns the bytes that are free on the masters of both queues.
func (c *Store) Link(ctx context.Context, source, target string) (free int64, _ error) {
	free = math.MaxInt32
	for _, l := range [][3]string{{source, "moved_to", target}, {target, "moved_from", source}} {
		r, err := RepeatRead(ctx, c, func() (Reply, error) { return c.Run(ctx, LinkScript, l[0], l[1], l[2]) })
		if err != nil {
			return 0, err
		}
		if r.Str(2) != "" {
			free = min(free, r.Int(2))
		}
	}
	return free, nil
}

func (c *Store) links(ctx context.Context, queue string) (targets, sources []string, _ error) {
	r, err := RepeatRead(ctx, c, func() (Reply, error) {
		return c.Redis.HMGet(ctx, c.Keys.Of(queue, "meta"), "moved_to", "moved_from").Result()
	})
	return strings.Fields(r.Str(0)), strings.Fields(r.Str(1)), err
}

// Follow calls act for the queue of a job. If the job is missing there or seems to have ended, because
// it has moved, Follow calls act for its new queue. It returns the error of the last call.
func (c *Store) Follow(ctx context.Context, queue, id string, act func(queue string) error) error {
	return c.FollowAfter(ctx, act(queue), queue, id, act)
}

// FollowAfter is Follow for a caller who has made the first call, which has returned err.
func (c *Store) FollowAfter(ctx context.Context, err error, queue, id string, act func(queue string) error) error {
	isRepeat := false // of a call in the same queue, to which the job may have come meanwhile
	for range maxFollows {
		if !errors.Is(err, ErrNoJob) && !errors.Is(err, ErrWrongState) {
			return err
		}
		home, failure := c.homeOf(ctx, queue, id)
		switch reach := reachOf(ctx); {
		case failure != nil:
			return Wrap("follow", queue, id, failure)
		case home == "", home == queue && isRepeat:
			return err
		case reach.mayUse != nil && !reach.mayUse(home):
			return Wrap("follow", queue, id, &MovedError{})
		default:
			for _, found := range reach.found {
				*found = home
			}
		}
		isRepeat, queue = home == queue, home
		err = act(queue)
	}
	return Wrap("follow", queue, id, &MovedError{})
}

// homeOf returns the queue of a job that was in the queue start, or "" if no move explains its absence.
func (c *Store) homeOf(ctx context.Context, start, id string) (string, error) {
	targets, sources, err := c.links(ctx, start)
	var left Header
	if err == nil {
		left, err = c.header(ctx, start, id)
	}
	if err == nil && len(targets)+len(sources) == 0 && left.MovedTo == "" {
		return "", nil
	}
	if err == nil && (left.Kind == "" || left.Removed) {
		err = c.finish(ctx, sources, func(t Transfer) bool { return t.Target == start && t.has(id) })
	}
	home := ""
	if err == nil {
		home, err = c.search(ctx, start, id, left)
	}
	switch kind, _ := Explain(err); { // a user of Redis may have rights to one queue only
	case kind == ErrRefused && left.MovedTo != "":
		return "", &MovedError{}
	case kind == ErrRefused:
		return "", nil
	}
	return home, err
}

// search looks for a job in a queue, in the targets of that, and so on. left is what the job has left in the first.
func (c *Store) search(ctx context.Context, start, id string, left Header) (string, error) {
	queues := []string{start}
	for i := 0; i < min(len(queues), maxSearched); i++ {
		q := queues[i]
		h, err := c.header(ctx, q, id)
		if err == nil && h.MovedTo != "" { // it may still be on its way, or come back
			if err = c.finish(ctx, []string{q}, func(t Transfer) bool { return t.has(id) }); err == nil {
				h, err = c.header(ctx, q, id)
			}
		}
		if err != nil {
			return "", err
		}
		isSame := q == start || !h.ChosenID || slices.Contains(strings.Split(h.Origins, ","), start) || left.MovedTo != "" && left.Enqueued == h.Enqueued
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

func (c *Store) header(ctx context.Context, queue, id string) (Header, error) {
	headers, err := RepeatRead(ctx, c, func() ([]Header, error) { return c.Headers(ctx, queue, []any{id}) })
	if err != nil {
		return Header{}, err
	}
	return headers[0], nil
}

func (t Transfer) has(id string) bool {
	return slices.ContainsFunc(t.Jobs, func(job TransferJob) bool { return job.ID == id })
}

// reach is what a context says to Follow.
type reach struct {
	mayUse func(queue string) bool
	found  []*string
}

type reachKey struct{}

func reachOf(ctx context.Context) reach {
	r, _ := ctx.Value(reachKey{}).(reach)
	return r
}

// WithinQueues returns a context whose calls follow a job only into the queues that mayUse accepts.
func WithinQueues(ctx context.Context, mayUse func(queue string) bool) context.Context {
	return context.WithValue(ctx, reachKey{}, reach{mayUse, reachOf(ctx).found})
}

// ReportQueue returns a context whose calls set *queue when they follow a job.
func ReportQueue(ctx context.Context, queue *string) context.Context {
	r := reachOf(ctx)
	return context.WithValue(ctx, reachKey{}, reach{r.mayUse, append(slices.Clip(r.found), queue)})
}
