package queue

import (
	"context"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/callopts"
)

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

func (c *Client) yieldOutput(ctx context.Context, id string, yield func(OutputPart, error) bool) error {
	r, err := c.Find(ctx, id)
	if err != nil {
		return err
	}
	queue := r.Queue
	reach := c.call.Merge(callopts.ReportQueue(&queue)).Reach
	for at := (store.OutputQuery{}); ; {
		out, err := c.awaitOutput(ctx, reach, queue, id, at)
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
			r.State = out.State // somebody may have retried it since
			return store.Wrap("follow output", queue, id, r.failure())
		}
	}
}

// awaitOutput waits until the job has news for a reader at the position at. It follows a job that an operator
// has moved to another queue. Other packages call it through Store.AwaitOutput.
func (c *Client) awaitOutput(ctx context.Context, reach store.Reach, queue, id string, at store.OutputQuery) (out store.OutputText, _ error) {
	err := c.followPatiently(ctx, reach, queue, id, func(queue string) (err error) {
		out, err = c.awaitOutputHere(ctx, queue, id, at)
		return err
	})
	return out, err
}

// awaitOutputHere is awaitOutput within one queue. It keeps waiting through an outage of Redis, until ctx ends.
func (c *Client) awaitOutputHere(ctx context.Context, queue, id string, at store.OutputQuery) (store.OutputText, error) {
	l := &listener{queue: queue, id: id, notified: make(chan struct{}, 1)}
	for began, isListening := time.Now(), false; ; {
		out, err := c.store.ReadOutput(ctx, queue, id, at)
		if err == nil && out.IsNews(at) {
			return out, nil
		}
		if err != nil {
			mayRecover := ctx.Err() == nil && store.IsOutage(err)
			if !mayRecover {
				return out, err
			}
		}
		// WatchOutput notices the end of a job only if it has seen the job active. So listen for the end too.
		if err == nil && out.State != Active && !isListening {
			if ends, err := c.listen(ctx, queue, id); err == nil {
				defer c.ends.remove(ends)
				l, isListening = ends, true
				continue
			}
		}
		endIsAnnounced := isListening && out.Header.Await
		expectsNotification := out.State == Active || endIsAnnounced
		pause := c.pollPause(began, err == nil && expectsNotification)
		stop := c.store.WatchOutput(queue, id, out, l.notify)
		err = c.sleep(ctx, l, pause)
		stop()
		if err != nil {
			return out, err
		}
	}
}
