package view

import (
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/deadstore"
	"github.com/kelpiehq/kelpie/queue"
)

// Crashed says what a dead job has probably crashed, such as "vm8 and vm10", or "". failures are its last ones, newest
// first. The crashes of a node or worker that the live nodes name as failing are not the job's fault.
func Crashed(failures []queue.Failure, live []queue.NodeInfo) string {
	return deadstore.Crashed(failures, func(f queue.Failure) bool { return isNamed(f, live) })
}

// isNamed reports whether an attempt ran on a node or worker that fails while others complete.
func isNamed(f queue.Failure, live []queue.NodeInfo) bool {
	for _, n := range live {
		for _, b := range n.Breakers {
			isSame := b.Worker == f.Worker || b.Worker == blame.HostOf(f.Worker)
			isSame = isSame && (f.Worker != "" || n.Name == f.Node)
			if b.CompletedElsewhere && (isSame || b.Worker == string(blame.Newcomers)) {
				return true
			}
		}
	}
	return false
}

// RetryWarning names the first dead job that matches f and has probably crashed nodes or workers.
// It is "" if there is none. It ignores errors: the retry itself reports them.
func RetryWarning(ctx context.Context, c *queue.Client, name string, f queue.Filter) string {
	live, _ := c.Nodes(ctx)
	warning := func(r *queue.Record) string {
		if crashed := Crashed(r.Errors, live); crashed != "" && r.State == queue.Dead {
			return "Job " + r.ID + " probably crashed " + crashed + ". A retry can do that again."
		}
		return ""
	}
	for _, id := range f.IDs {
		r, err := c.Job(ctx, name, id)
		if errors.Is(err, queue.ErrUnreachable) { // each further read would wait as long
			return ""
		}
		if f.Fits(&r) && warning(&r) != "" {
			return warning(&r)
		}
	}
	if len(f.IDs) > 0 {
		return ""
	}
	if q, _ := c.Queue(ctx, name); q.Totals.Stalled == 0 { // no need to read all dead jobs
		return ""
	}
	for r := range c.Search(ctx, name, queue.Dead, f) {
		if text := warning(&r); text != "" {
			return text
		}
	}
	return ""
}
