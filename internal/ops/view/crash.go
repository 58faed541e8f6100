package view

import (
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/deadstore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// A job may be dead because it has crashed the nodes or workers that ran it. If an operator retries it, it can
// crash them again. These functions recognize such a job from its failures, so that the operator can be warned.

// Crashed names the nodes or workers that a dead job has probably crashed, such as "vm8 and vm10", or returns "".
// failures are the job's last failures, newest first. A crash is not blamed on the job if the live nodes report
// that the crashed node or worker is failing itself.
func Crashed(failures []queue.Failure, live []nodestore.NodeInfo) string {
	return deadstore.Crashed(failures, func(f queue.Failure) bool { return isNamed(f, live) })
}

// isNamed reports whether an attempt ran on a node or worker that keeps failing while others complete their jobs.
func isNamed(f queue.Failure, live []nodestore.NodeInfo) bool {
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

// RetryWarning returns a warning about the first dead job that matches f and has probably crashed nodes or workers,
// or "" if there is no such job. It ignores errors, because the retry itself will report them.
func RetryWarning(ctx context.Context, c *queue.Client, name string, f queue.Filter) string {
	live, _ := nodestore.Of(c).Nodes(ctx)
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
		if queuecontrol.Private.Fits(f, &r) && warning(&r) != "" {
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
