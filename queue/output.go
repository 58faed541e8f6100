package queue

import (
	"context"
	"iter"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A handler can write text to Job.Output while it runs, for example the output of a program that it has started.
// Client.Output lets another process read that text as it arrives. The reader remembers its position, waits for
// more text, and is told if text is missing or if the job has started over.

// OutputPart is a piece of the text that a job has written as its output. Client.Output yields the pieces in
// order.
type OutputPart struct {
	// Text is the output that follows the previous part.
	Text string

	// Skipped is the number of bytes that are missing between the previous part and Text.
	Skipped int64

	// Restart is true if the job has started over, for example after a failure. Discard the earlier parts then.
	// The output of a job that waits for a signal or yields goes on without a restart.
	Restart bool

	// Deleted is true if the skipped bytes were deleted after the job had ended, to free memory in Redis.
	Deleted bool
}

// Output streams the output of a job from its beginning, and follows it until the job ends, like tail -f. It
// finds the job by its id in any queue.
//
//	for part, err := range client.Output(ctx, id) {
//		if err != nil {
//			return err
//		}
//		fmt.Print(part.Text)
//	}
//
// A job that has written output is kept for a minute after its end, so the loop gets the last part even if the
// job has no Retention. A job that writes nothing needs JobOptions.Await or a Retention, or else the loop ends
// with ErrNoJob.
//
// The loop ends after the first error. If the job completes, it ends without an error. As with Await, the error
// is ErrDead if the job has failed for good, ErrCancelled if the job was cancelled, and ErrNoJob if the job
// does not exist or is not kept.
func (c *Client) Output(ctx context.Context, id string) iter.Seq2[OutputPart, error] {
	return func(yield func(OutputPart, error) bool) {
		if err := c.yieldOutput(ctx, id, yield); err != nil {
			yield(OutputPart{}, err)
		}
	}
}

// yieldOutput yields the parts of a job's output until the job has ended or the caller leaves its loop. It returns
// the error with which the loop must end, or nil.
func (c *Client) yieldOutput(ctx context.Context, id string, yield func(OutputPart, error) bool) error {
	r, err := c.Find(ctx, id)
	if err != nil {
		return err
	}
	queue := r.Queue
	// If the job is moved, this client updates queue, so that the next wait begins in the job's new queue.
	jobs := c.jobs.WithReach(store.ReportQueue(&queue))
	for at := (store.OutputQuery{}); ; {
		out, err := jobs.AwaitOutput(ctx, queue, id, at)
		if err != nil {
			return err
		}
		for _, part := range out.Parts(&at) {
			if !yield(OutputPart(part), nil) {
				return nil
			}
		}
		if out.State == Completed {
			return nil
		}
		if out.HasEnded() {
			if r, err = c.read(ctx, queue, id); err != nil {
				return err
			}
			r.State = out.State // report the end that was seen, even if somebody has retried the job since
			return store.Wrap("follow output", queue, id, r.failure())
		}
	}
}
