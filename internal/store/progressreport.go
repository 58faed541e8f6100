package store

import (
	"context"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// While a job runs, its handler can report progress and write log lines, which operators see before the job has
// ended. The heartbeat of a pull worker is stored in the same way. Each report carries the token of its attempt, so
// an attempt that has lost its job cannot overwrite the progress of the next attempt. The answer (Ack) also tells
// the attempt whether it still owns the job, and whether somebody has cancelled the job.

// Report is an update from a running attempt: its progress, new log lines and the worker that holds it.
type Report struct {
	ID, Token string
	Progress  *jobdata.Progress // nil keeps the stored progress
	Log       []string          // lines to add
	Worker    string            // the pull worker that holds the job; "" keeps the stored name
	Terms     *LeaseTerms       // only with Worker; they let another node take over the lease

	// Logged counts all lines that the attempt has logged, so that Redis adds no line twice when a report is
	// repeated. It is 0 if the sender does not count.
	Logged int
}

// reportBatch is how many reports one call of the script takes.
const reportBatch = 100

// Report stores progress and log lines, and notes the time of each report. It works on a full Redis. It returns an
// Ack for each report: AckSettled if the attempt still owns its job, AckCancelled if it does but somebody has
// cancelled the job, and AckStale if it does not, so that nothing was stored.
func (c *Store) Report(ctx context.Context, queue string, reports []Report) ([]Ack, error) {
	return c.runForAcks(ctx, ReportScript, "report", queue, len(reports), func(args []any, i int) []any {
		r, progress := reports[i], ""
		if p := r.Progress; p != nil {
			progress = fmt.Sprintf("%g %s", jobdata.RoundPercent(p.Percent), jobdata.CutText(p.Text, jobdata.MaxLogLine))
		}
		return append(args, r.ID, r.Token, progress, r.Logged, jobdata.EncodeLog(r.Log), r.holder())
	})
}

// runForAcks sends n entries to a script in batches, and returns the script's Ack for each entry. If the script
// answers only the first entries of a batch, the others are sent again. addArgs appends the arguments of one entry.
func (c *Store) runForAcks(ctx context.Context, s *Script, op, queue string, n int, addArgs func([]any, int) []any) (acks []Ack, _ error) {
	for len(acks) < n {
		var args []any
		for i := len(acks); i < min(n, len(acks)+reportBatch); i++ {
			args = addArgs(args, i)
		}
		reply, err := c.Run(ctx, s, queue, args...)
		if got := len(reply.Str(2)); err == nil && (got == 0 || got > n-len(acks)) {
			err = fmt.Errorf("%w: reply not understood", jobdata.ErrUnknown)
		}
		if err != nil {
			return nil, Wrap(op, queue, "", err)
		}
		acks = append(acks, []Ack(reply.Str(2))...)
	}
	return acks, nil
}

// SinceReport returns the age of the last Report with this token, by Redis's clock. ok is false
// if there is none.
func (c *Store) SinceReport(ctx context.Context, queue, id, token string) (age time.Duration, ok bool, err error) {
	pipe := c.Pipeline()
	value, now := pipe.HGet(ctx, c.Keys.Of(queue, "progress"), id), pipe.Time(ctx)
	if err := PipelineError(pipe.Exec(ctx)); err != nil {
		return 0, false, Wrap("read progress", queue, id, err)
	}
	if _, _, at := jobdata.ParseProgress(value.Val(), token); !at.IsZero() {
		return max(now.Val().Sub(at), 0), true, nil
	}
	return 0, false, nil
}

// Ack is Redis's answer to something that an attempt has sent, such as its result or a Report.
type Ack byte

// AckSettled means that Redis has applied what the attempt sent. AckCancelled means that Redis has accepted it, but
// the job ends as cancelled, whatever the outcome of the attempt. AckStale means that Redis has ignored it, because
// another attempt owns the job or the job has ended.
const (
	AckSettled   Ack = 'O'
	AckCancelled Ack = 'X'
	AckStale     Ack = 'S'
)
