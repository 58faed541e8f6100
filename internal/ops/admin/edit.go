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
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator repairs a job that has a wrong payload, kind, priority or queue by editing it, or by enqueueing a
// changed copy of it.
//
// An edit can make a job do anything, and can reveal what the job contains. So callers allow it only to users who
// have the roles operate and payload, in both the old and the new queue.

// EditWith returns the action that applies the edit e. An edit that sets a payload is allowed for a single job
// only.
func EditWith(e queue.Edit) JobAction {
	return JobAction{
		Name: store.ActionEdit, States: []queue.State{queue.Waiting, queue.Delayed, queue.Dead}, Words: editWords(e), target: e.Queue,
		byID: bulkstore.Change{Action: store.ActionEdit, Payload: e.Payload, Kind: e.Kind, Priority: e.Priority, Queue: e.Queue},
		all: func(c *queue.Client, ctx context.Context, q string, s queue.State, f queue.Filter) iter.Seq2[queue.Progress, error] {
			return c.EditAll(ctx, q, s, f, e)
		},
	}
}

// checkNewPayload checks with input.CheckReplacement whether payload may replace the payload of a stored job. A nil
// payload changes nothing, and is always allowed.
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

// Version returns a fingerprint of a job. An edit form keeps it and passes it to EditJob, which can then detect
// that the job has changed in the meantime. r must include the payload.
func Version(r queue.Record) string {
	h := jobdata.Header{Kind: r.Kind, MaxAttempts: r.MaxAttempts, Priority: r.Priority, Enqueued: r.EnqueuedAt.UnixMilli()}
	return jobdata.EditVersion(h, r.State, r.Payload)
}

// EditJob edits one job, and returns the state in which the job was. It returns jobdata.ErrChanged if version
// differs from the job's current Version.
func (o Operator) EditJob(ctx context.Context, q, id string, e queue.Edit, version string) (queue.State, error) {
	action := EditWith(e)
	action.byID.EditVersion = version
	return o.ChangeJob(ctx, action, q, id)
}

// countMoving counts the jobs that an earlier edit has begun to move to the target queue of a, but that have not
// arrived yet. No listing shows these jobs, but the action will finish their move, so they belong in its plan. It
// adds them to sizes by state, and returns their number.
func (o Operator) countMoving(ctx context.Context, a JobAction, c call, sizes map[queue.State]int64) (n int64, _ error) {
	if a.target == "" {
		return 0, nil
	}
	transfers, err := store.Of(o.Client).Transfers(ctx, c.queue)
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
	err := queuecontrol.Private.Jobs(c).Follow(ctx, q, id, func(q string) (err error) {
		r, err = c.Job(ctx, q, id)
		return err
	})
	return r, err
}

// CopyJob enqueues a copy of a stored job, with the changes in e, which may be empty. It returns the new job. The
// copy keeps the options and the metadata of the original. But it is due at once, has no errors or saved values,
// and belongs to no flow.
//
// The copy also keeps the unique key. If another job holds that key, the error is queue.ErrDuplicate, and the
// returned ID is the id of that other job.
func (o Operator) CopyJob(ctx context.Context, q, id string, e queue.Edit) (queue.Request, error) {
	return o.CopyJobOnce(ctx, q, id, e, nil)
}

// CopyJobOnce is CopyJob with an idempotency key, which may be nil. A repeated call with the same key returns
// queue.ErrExists or queue.ErrReserved.
func (o Operator) CopyJobOnce(ctx context.Context, q, id string, e queue.Edit, key *jobdata.Keyed) (queue.Request, error) {
	old, err := ReadJob(ctx, o.Client, q, id)
	if err != nil {
		return queue.Request{}, err
	}
	q = old.Queue
	stored, err := store.Of(o.Client).Peek(ctx, q, []any{id}, 0)
	if err == nil && stored[0].PayloadSize < 0 {
		err = queue.ErrNoJob
	}
	var r queue.Request
	if err == nil {
		r, err = copyOf(old, e)
	}
	if isEdited := r.Kind != old.Kind || r.Queue != old.Queue; err == nil && isEdited {
		err = scheduler.CheckGroup(ctx, store.Of(o.Client), r.Queue, r.Group)
	}
	if err != nil {
		return r, store.Wrap("copy", q, id, err)
	}
	queuecontrol.Private.SetKeyed(&r, key)
	queuecontrol.Private.SetCopied(&r, jobdata.CopyOf(stored[0].Header))
	r.ID, err = o.Client.Enqueue(ctx, r)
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
	_ = input.PrepareWebhook(&r) // an invalid webhook is stored anyway, and later becomes a dead job with this error
	id, err := o.Client.Enqueue(ctx, r)
	entry := store.AuditEntry{What: store.ActionEnqueue, Queue: cmp.Or(r.Queue, queue.DefaultQueue), Target: id, Job: id, Kind: r.Kind, Count: 1, Detail: "kind " + r.Kind}
	return id, o.finish(ctx, err, entry)
}
