package store

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Report is an update from a running attempt: its progress, new log lines and the worker that holds it.
type Report struct {
	ID, Token string
	Progress  *Progress   // nil keeps the last one
	Log       []string    // lines to add
	Worker    string      // the pull worker that holds the job; "" keeps the last one
	Terms     *LeaseTerms // only with Worker; they let another node take over the lease

	logged, changes int // as in output; 0 for a report that does not come from a Claim
}

// reportBatch is how many reports one call of the script takes.
const reportBatch = 100

// Report stores progress and log lines, and notes the time for each token. It works on a full
// Redis. It returns AckSettled if the token holds its job, AckCancelled if the job is also marked
// to be cancelled, and AckStale if nothing was stored.
func (c *Store) Report(ctx context.Context, queue string, reports []Report) ([]Ack, error) {
	return c.runForAcks(ctx, ReportScript, "report", queue, len(reports), func(args []any, i int) []any {
		r, progress := reports[i], ""
		if p := r.Progress; p != nil {
			progress = fmt.Sprintf("%g %s", percent(p.Percent), cut(p.Text, MaxLogLine))
		}
		return append(args, r.ID, r.Token, progress, r.logged, encodeLog(r.Log), r.holder())
	})
}

// runForAcks calls a script until it has answered each of n entries. addArgs appends the arguments of one.
func (c *Store) runForAcks(ctx context.Context, s *Script, op, queue string, n int, addArgs func([]any, int) []any) (acks []Ack, _ error) {
	for len(acks) < n {
		var args []any
		for i := len(acks); i < min(n, len(acks)+reportBatch); i++ {
			args = addArgs(args, i)
		}
		reply, err := c.Run(ctx, s, queue, args...)
		if got := len(reply.Str(2)); err == nil && (got == 0 || got > n-len(acks)) {
			err = fmt.Errorf("%w: reply not understood", ErrUnknown)
		}
		if err != nil {
			return nil, Wrap(op, queue, "", err)
		}
		acks = append(acks, []Ack(reply.Str(2))...)
	}
	return acks, nil
}

// ReportClaims sends the new progress and log lines of these attempts, if there are any. After
// an error the next call sends them again, and Redis adds no line twice.
func (c *Store) ReportClaims(ctx context.Context, queue string, claims []*Claim) error {
	var reports []Report
	var from []*Claim
	for _, claim := range claims {
		if claim.output.Load() == nil {
			continue
		}
		claim.change(func(o *output) {
			if o.changes != o.sent.changes {
				reports = append(reports, Report{claim.ID, claim.token, o.progress, slices.Clone(o.unsent()), "", nil, o.logged, o.changes})
				from = append(from, claim)
			}
		})
	}
	if _, err := c.Report(ctx, queue, reports); err != nil {
		return err
	}
	for i, claim := range from {
		claim.change(func(o *output) { o.sent = reports[i] })
	}
	return nil
}

// SinceReport returns the age of the last Report with this token, by Redis's clock. ok is false
// if there is none.
func (c *Store) SinceReport(ctx context.Context, queue, id, token string) (age time.Duration, ok bool, err error) {
	pipe := c.Pipeline()
	value, now := pipe.HGet(ctx, c.Keys.Of(queue, "progress"), id), pipe.Time(ctx)
	if err := PipelineError(pipe.Exec(ctx)); err != nil {
		return 0, false, Wrap("read progress", queue, id, err)
	}
	if _, _, at := ParseProgress(value.Val(), token); !at.IsZero() {
		return max(now.Val().Sub(at), 0), true, nil
	}
	return 0, false, nil
}
