package admin

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/weburl"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/callopts"
	"github.com/kelpiehq/kelpie/queue"
)

// An edit can make a job do anything, and shows what it contains. So callers allow it only to those who
// have the roles operate and payload, in the old and in the new queue.

// EditWith is the action that makes an edit. With a payload it is for one job only.
func EditWith(e queue.Edit) JobAction {
	return JobAction{
		Name: store.ActionEdit, States: []queue.State{queue.Waiting, queue.Delayed, queue.Dead}, Words: editWords(e), target: e.Queue,
		byID: bulkstore.Change{Action: store.ActionEdit, Payload: e.Payload, Kind: e.Kind, Priority: e.Priority, Queue: e.Queue},
		all: func(c *queue.Client, ctx context.Context, q string, s queue.State, f queue.Filter) iter.Seq2[queue.Progress, error] {
			return c.EditAll(ctx, q, s, f, e)
		},
	}
}

// checkNewPayload applies input.CheckReplacement to a stored job. A nil payload changes nothing.
func checkNewPayload(ctx context.Context, c *queue.Client, q, id string, payload []byte) error {
	if payload == nil || input.CheckJSON(payload) == nil { // JSON may replace any payload
		return nil
	}
	old, err := ReadJob(ctx, c, q, id)
	if err != nil {
		return err
	}
	return store.Wrap("edit", q, id, input.CheckReplacement(old.Payload, payload))
}

// editWords describes an edit without its payload, such as "new kind mail.send, new priority 7".
func editWords(e queue.Edit) string {
	var words []string
	if e.Payload != nil {
		words = append(words, "new payload")
	}
	if e.Kind != "" {
		words = append(words, "new kind "+e.Kind)
	}
	if e.Priority != nil {
		words = append(words, "new priority "+strconv.Itoa(*e.Priority))
	}
	if e.Queue != "" {
		words = append(words, "new queue "+e.Queue)
	}
	return strings.Join(words, ", ")
}

// Version returns a text that a form keeps for EditJob. r must have its payload.
func Version(r queue.Record) string {
	h := jobdata.Header{Kind: r.Kind, MaxAttempts: r.MaxAttempts, Priority: r.Priority, Enqueued: r.EnqueuedAt.UnixMilli()}
	return jobdata.EditVersion(h, r.State, r.Payload)
}

// EditJob edits one job, and returns the state that it had. jobdata.ErrChanged: the job no longer has this Version.
func (o Operator) EditJob(ctx context.Context, q, id string, e queue.Edit, version string) (queue.State, error) {
	o.Client = o.Client.WithCallOptions(callopts.Options{EditVersion: version})
	return o.ChangeJob(ctx, EditWith(e), q, id)
}

// countMoving adds the jobs of a call to sizes whose move to the target of an action is unfinished, and
// returns their number. No listing shows them, but the action finishes their move.
func (o Operator) countMoving(ctx context.Context, a JobAction, c call, sizes map[queue.State]int64) (n int64, _ error) {
	if a.target == "" {
		return 0, nil
	}
	transfers, err := o.Client.Store().Transfers(ctx, c.queue)
	for _, t := range transfers {
		for _, job := range t.Jobs {
			if t.Target == a.target && slices.Contains(c.states, job.State) {
				sizes[job.State]++
				n++
			}
		}
	}
	return n, store.Wrap("count", c.queue, "", err)
}

// ReadJob is Client.Job, but follows a job that has moved to another queue.
func ReadJob(ctx context.Context, c *queue.Client, q, id string) (r queue.Record, _ error) {
	err := c.Store().Follow(ctx, c.CallOptions().Reach, q, id, func(q string) (err error) {
		r, err = c.Job(ctx, q, id)
		return err
	})
	return r, err
}

// CopyJob enqueues a new job like a stored one, with the changes of e, which may be empty. It returns the new
// job. That has the options and the metadata of the old one, but is due at once, has no errors or saved values, and
// belongs to no flow. It has the unique key, so queue.ErrDuplicate says that the job with the returned id holds that.
func (o Operator) CopyJob(ctx context.Context, q, id string, e queue.Edit) (queue.Request, error) {
	return o.CopyJobOnce(ctx, q, id, e, nil)
}

// CopyJobOnce is CopyJob under an idempotency key, which may be nil. A repeat gets queue.ErrExists or queue.ErrReserved.
func (o Operator) CopyJobOnce(ctx context.Context, q, id string, e queue.Edit, key *jobdata.Keyed) (queue.Request, error) {
	old, err := ReadJob(ctx, o.Client, q, id)
	if err != nil {
		return queue.Request{}, err
	}
	q = old.Queue
	stored, err := o.Client.Store().Peek(ctx, q, []any{id}, 0)
	if err == nil && stored[0].PayloadSize < 0 {
		err = queue.ErrNoJob
	}
	var r queue.Request
	if err == nil {
		r, err = copyOf(old, e)
	}
	if isEdited := r.Kind != old.Kind || r.Queue != old.Queue; err == nil && isEdited {
		err = scheduler.CheckGroup(ctx, o.Client.Store(), r.Queue, r.Group)
	}
	if err != nil {
		return r, store.Wrap("copy", q, id, err)
	}
	r.SetKeyed(key)
	r.ID, err = o.Client.WithCallOptions(callopts.Options{Copied: jobdata.CopyOf(stored[0].Header)}).Enqueue(ctx, r)
	detail := strings.TrimSuffix("as "+r.ID+", "+editWords(e), ", ")
	return r, o.finish(ctx, err, store.AuditEntry{What: store.ActionCopy, Queue: q, Target: id, Job: id, Kind: r.Kind, Count: 1, Detail: detail})
}

// copyOf returns the request for a copy. jobdata.CopyOf adds the other options.
func copyOf(old queue.Record, e queue.Edit) (queue.Request, error) {
	r := queue.Request{Kind: cmp.Or(e.Kind, old.Kind), Payload: old.Payload, JobOptions: queue.JobOptions{
		Queue: cmp.Or(e.Queue, old.Queue), Priority: cmp.Or(e.Priority, &old.Priority),
		Meta: old.Meta, Group: old.Group, Order: old.Order, Unique: old.Unique,
	}}
	if old.MaxAttempts != queue.DefaultMaxAttempts { // otherwise the copied options say whether the default was chosen
		r.MaxAttempts = old.MaxAttempts
	}
	if r.Kind == weburl.Kind {
		r.Group = weburl.Regroup(old.Group, old.Payload, e.Payload)
	}
	switch {
	case old.Broken != "":
		return r, fmt.Errorf("%w: the stored job cannot be read", queue.ErrWrongState)
	case cronqueue.Is(old.Queue) && cronqueue.Is(r.Queue):
		return r, fmt.Errorf("%w: a host runs a crontab's entry only for its schedule, so it would refuse a copy; run the schedule instead", queue.ErrWrongState)
	case e.Payload != nil:
		r.Payload = e.Payload
		return r, input.CheckReplacement(old.Payload, e.Payload)
	case old.Forgotten:
		return r, fmt.Errorf("%w: the job has ended and its payload is deleted; give a payload, or keep such jobs with a retention", queue.ErrWrongState)
	}
	return r, nil
}

// EnqueueJob enqueues a job that an operator has written, as the HTTP API would, and returns its id.
func (o Operator) EnqueueJob(ctx context.Context, r queue.Request) (string, error) {
	_ = input.PrepareWebhook(&r) // an invalid webhook dies with this error
	id, err := o.Client.Enqueue(ctx, r)
	entry := store.AuditEntry{What: store.ActionEnqueue, Queue: cmp.Or(r.Queue, queue.DefaultQueue), Target: id, Job: id, Kind: r.Kind, Count: 1, Detail: "kind " + r.Kind}
	return id, o.finish(ctx, err, entry)
}
