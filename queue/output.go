package queue

import (
	"context"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/callopts"
)

// OutputPart is the next part of the output of a job.
type OutputPart struct {
	Text    string
	Skipped int64 // so many bytes are left out before Text
	Restart bool  // a new attempt has begun: discard the earlier parts
	Deleted bool  // the skipped bytes were deleted after the end of the job, to make room in Redis
}

// Output yields the output of a job in any queue from its start, and follows it until the job ends.
// A job that ends with output stays for a minute, so the loop gets the last words also without a Retention.
// A job that has written nothing needs JobOptions.Await or a Retention, or the loop ends with ErrNoJob.
//
//	for part, err := range client.Output(ctx, id) {
//		if err != nil {
//			return err
//		}
//		fmt.Print(part.Text)
//	}
//
// An error is the last value. The errors are those of Await, so a completed job ends without one.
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

// awaitOutput is Store.AwaitOutput.
func (c *Client) awaitOutput(ctx context.Context, reach store.Reach, queue, id string, at store.OutputQuery) (out store.OutputText, _ error) {
	err := c.followPatiently(ctx, reach, queue, id, func(queue string) (err error) {
		out, err = c.awaitOutputHere(ctx, queue, id, at)
		return err
	})
	return out, err
}

func (c *Client) awaitOutputHere(ctx context.Context, queue, id string, at store.OutputQuery) (store.OutputText, error) {
	l := &listener{queue: queue, id: id, notified: make(chan struct{}, 1)}
	for began, isListening := time.Now(), false; ; {
		out, err := c.store.ReadOutput(ctx, queue, id, at)
		if err == nil && out.IsNews(at) || err != nil && (ctx.Err() != nil || !isOutage(err)) {
			return out, err
		}
		if err == nil && out.State != Active && !isListening { // the watch sees only the end of a job that it has seen active
			if ends, err := c.listen(ctx, queue, id); err == nil {
				defer c.ends.remove(ends)
				l, isListening = ends, true
				continue
			}
		}
		pause := c.pollPause(began, err == nil && (out.State == Active || isListening && out.Header.Await))
		stop := c.store.WatchOutput(queue, id, out, l.notify)
		err = c.sleep(ctx, l, pause)
		stop()
		if err != nil {
			return out, err
		}
	}
}
