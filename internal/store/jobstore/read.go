package jobstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Redis does not store a job in one key. The job's body, which consists of a header and the payload, is in the hash
// jobs. Its errors, result, progress and log are in further hashes, and its state is given by the key that contains
// its id. Read collects these parts while nodes may be changing the job. The calls at the end of the file count the
// jobs of a state and read their ids a page at a time, for the listings of package queue.

// ErrNowhere is ErrNoJob with the possible reasons.
var ErrNowhere = fmt.Errorf("%w: it has completed, was removed or cancelled, or never existed", jobdata.ErrNoJob)

var errRemoved = fmt.Errorf("%w: it was removed", jobdata.ErrNoJob)

// Job is a job as Redis stores it. Package queue builds its Record from it.
type Job struct {
	Queue, ID string
	Place     store.Place
	Header    jobdata.Header
	Payload   []byte // the whole body if Broken is set
	Broken    error  // why the body cannot be parsed

	// The job's values in the hashes tries, results, progress and lines. Package jobdata parses them.
	History, Result, Progress, Lines string
	// Saved contains the saved values and signals. It is set only for an unfinished or dead job.
	Saved jobdata.Saved
}

// ParseJob builds a Job from its stored body. The caller fills in the fields that come from other keys.
func ParseJob(queue, id string, body []byte) Job {
	j := Job{Queue: queue, ID: id}
	j.Header, j.Payload, j.Broken = jobdata.ParseBody(body)
	if j.Broken != nil {
		j.Payload = body
	}
	return j
}

// Read returns all that Redis stores of a job. It returns a store.MovedError for a job that has left the queue.
func (c *Client) Read(ctx context.Context, queue, id string) (*Job, error) {
	return store.RepeatRead(ctx, c.Store, func() (*Job, error) {
		j, err := c.readNow(ctx, queue, id)
		return j, store.Wrap("read", queue, id, err)
	})
}

// readNow reads a job in one pipeline. A pipeline is not atomic, so readNow looks up the job's state before and
// after the other reads, and starts again if the two states differ. It accepts the fifth result in any case.
func (c *Client) readNow(ctx context.Context, queue, id string) (*Job, error) {
	for look := 1; ; look++ {
		pipe := c.Pipeline()
		before := c.Lookup(ctx, pipe, queue, id)
		body := pipe.HGet(ctx, c.Keys.Of(queue, "jobs"), id)
		tried := pipe.HGet(ctx, c.Keys.Of(queue, "tries"), id)
		result := pipe.HGet(ctx, c.Keys.Of(queue, "results"), id)
		progress := pipe.HGet(ctx, c.Keys.Of(queue, "progress"), id)
		log := pipe.HGet(ctx, c.Keys.Of(queue, "lines"), id)
		after := c.Lookup(ctx, pipe, queue, id)
		if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
			return nil, err
		}
		if before.Place() != after.Place() && look < store.MaxLookups {
			continue // the job changed its state, so the replies may be inconsistent
		}
		if body.Err() != nil {
			return nil, ErrNowhere
		}
		j := ParseJob(queue, id, []byte(body.Val()))
		if j.Header.MovedTo != "" {
			return nil, &store.MovedError{Queue: j.Header.MovedTo}
		} else if j.Header.Removed {
			return nil, errRemoved
		}
		j.Place, j.History, j.Result, j.Progress, j.Lines = after.Place(), tried.Val(), result.Val(), progress.Val(), log.Val()
		return &j, c.readSaved(ctx, &j)
	}
}

// readSaved sets j.Saved for an unfinished or dead job that may have saved values.
func (c *Client) readSaved(ctx context.Context, j *Job) error {
	if !j.Header.Saved || j.Place.State == jobdata.Completed || j.Place.State == jobdata.Cancelled {
		return nil
	}
	text, err := c.Redis.HGet(ctx, c.Keys.Of(j.Queue, "saved"), j.ID).Result()
	j.Saved = jobdata.ParseSaved(text)
	if store.IsNil(err) {
		return nil
	}
	return err
}

// Find looks for the job with this id in all queues, and returns it. It follows a job that is being moved.
func (c *Client) Find(ctx context.Context, id string) (*Job, error) {
	homes, err := c.FindQueues(ctx, id)
	if err != nil {
		return nil, err
	}
	missing := ErrNowhere
	for _, q := range homes[0] {
		r, err := follow(ctx, c, q, id, func(q string) (*Job, error) { return c.Read(ctx, q, id) })
		if !errors.Is(err, jobdata.ErrNoJob) {
			return r, err
		}
		if moved, ok := errors.AsType[*store.MovedError](err); ok {
			missing = moved
		}
	}
	return nil, store.Wrap("find", "", id, missing)
}

// Size returns how many jobs of a queue are in a state.
func (c *Client) Size(ctx context.Context, queue string, s jobdata.State) (int64, error) {
	switch s {
	case jobdata.Active:
		return c.Redis.HLen(ctx, c.Keys.Of(queue, "active")).Result()
	case jobdata.Waiting:
		pipe := c.Pipeline()
		n := c.CountWaiting(ctx, pipe, queue)
		store.SendPipeline(ctx, pipe)
		return n.Size(), n.Err()
	}
	return c.Redis.ZCard(ctx, c.Keys.Of(queue, string(s))).Result()
}

// Cursor is the position at which Page continues: just after the job with this score and id.
type Cursor struct{ Score, ID string }

// Scored is the id of a job, with its score in the list or sorted set of its state.
type Scored struct {
	ID    string
	Score float64
}

// Page returns up to size ids that come after a cursor, and the cursor of the next page. It reads one span, which
// is a range of the list or sorted set of one state. more is false after the last page. With isBackwards, the pages
// go towards lower scores.
func (c *Client) Page(ctx context.Context, queue string, span store.Span, after Cursor, size int, isBackwards bool) (page []Scored, next Cursor, more bool, _ error) {
	r, err := c.Run(ctx, store.PageScript, queue, span.Place, span.From, span.To, after.Score, after.ID, size, store.Flag(isBackwards))
	if err != nil {
		return nil, after, false, err
	}
	list := r.List(2)
	page, next = make([]Scored, 0, len(list)/2), Cursor{r.Str(4), after.ID}
	for i := 0; i+1 < len(list); i += 2 {
		next.ID = list.Str(i)
		score, _ := strconv.ParseFloat(list.Str(i+1), 64) // Redis formats scores, so they parse
		page = append(page, Scored{next.ID, score})
	}
	return page, next, r.Str(3) == "1", nil
}

// Progress returns the stored progress reports of some jobs, in the order of ids, with "" for a job that has no
// report. jobdata.ParseProgress parses a report, which also names the pull worker that runs the job.
func (c *Client) Progress(ctx context.Context, queue string, ids []string) (store.Reply, error) {
	return c.Redis.HMGet(ctx, c.Keys.Of(queue, "progress"), ids...).Result()
}
