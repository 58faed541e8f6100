package admin

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator can retry, cancel, remove or reschedule jobs, and can select them by id or with a filter. A JobAction
// describes such an action once for both ways of selecting. This file defines the actions and applies them to jobs
// by id. plan.go applies them to the jobs that match a filter.

// JobAction is an action that can be applied to jobs by id, or to all jobs that match a filter.
type JobAction struct {
	Name   string        // the action's name in the audit log
	States []queue.State // the states of the jobs to which it applies
	Words  string        // its options, such as "over 2h, priority 1"
	Over   time.Duration // the period over which a retry or a reschedule spreads the due times

	byID bulkstore.Change
	all  func(c *queue.Client, ctx context.Context, q string, s queue.State, f queue.Filter) iter.Seq2[queue.Progress, error]

	due    *bulkstore.DueTime // the new due time, for a reschedule
	target string             // the queue to which an edit moves jobs
}

// The actions on jobs. ForceRemove also takes active jobs from their handlers.
var (
	Retry  = RetryWith(queue.RetryOptions{})
	Cancel = JobAction{
		Name: store.ActionCancel, States: []queue.State{queue.Waiting, queue.Delayed, queue.Active},
		byID: bulkstore.Change{Action: store.ActionCancel}, all: (*queue.Client).CancelAll,
	}
	Remove      = removal(false, queue.Waiting, queue.Delayed, queue.Completed, queue.Dead, queue.Cancelled)
	ForceRemove = removal(true, queue.States...)
)

// RetryWith is Retry with options. If o.Over is set, a plan spreads the jobs of each queue over that whole
// duration, independently of the other queues.
func RetryWith(o queue.RetryOptions) JobAction {
	var words []string
	if o.Over > 0 {
		words = append(words, "over "+jobdata.FormatDuration(o.Over))
	}
	if o.Priority != nil {
		words = append(words, "priority "+strconv.Itoa(*o.Priority))
	}
	if o.FromStart {
		words = append(words, "from the start")
	}
	return JobAction{
		Name: store.ActionRetry, States: []queue.State{queue.Dead}, Words: strings.Join(words, ", "), Over: o.Over,
		byID: bulkstore.Change{Action: store.ActionRetry, Due: bulkstore.DueTime{Over: o.Over}, Priority: o.Priority, FromStart: o.FromStart},
		all: func(c *queue.Client, ctx context.Context, q string, _ queue.State, f queue.Filter) iter.Seq2[queue.Progress, error] {
			return c.RetryAll(ctx, q, f, o)
		},
	}
}

// EditsJobs reports whether a retry with these options needs the role operate.
func EditsJobs(o queue.RetryOptions) bool { return o.Priority != nil || o.FromStart }

func removal(force bool, states ...queue.State) JobAction {
	return JobAction{
		Name: store.ActionRemove, States: states,
		byID: bulkstore.Change{Action: store.ActionRemove, Force: force},
		all: func(c *queue.Client, ctx context.Context, q string, s queue.State, f queue.Filter) iter.Seq2[queue.Progress, error] {
			return c.RemoveAll(ctx, q, s, f, force)
		},
	}
}

// ChangeJob applies an action to one job. For Cancel it returns the job's new state, and for the other actions the
// previous state.
//
// A job that is retried or edited here is kept for at least an hour after it ends, so that the operator can see
// whether the repair has worked. An action on several jobs does not keep them, because that could fill Redis.
func (o Operator) ChangeJob(ctx context.Context, a JobAction, q, id string) (queue.State, error) {
	b := o.Batch(a)
	b.isSingle = true
	defer b.Record(ctx)
	r := b.ChangeJobs(ctx, q, []string{id})[0]
	return r.State, r.Err
}

// Batch applies an action to many jobs by id. It writes one audit entry for each queue, and not for each job.
type Batch struct {
	operator Operator
	action   JobAction
	entries  []store.AuditEntry
	spread   *bulkstore.Spread
	// aside holds, by queue and id, the group of each strict job that must be changed last (strict.go).
	aside    map[string]map[string]string
	undo     *bulkstore.UndoJobs
	isSingle bool // the batch gets only one job
}

// Batch starts a batch. The caller ends it with Record, also after an error.
func (o Operator) Batch(a JobAction) *Batch {
	return &Batch{operator: o, action: a, aside: map[string]map[string]string{}, undo: bulkstore.NewUndoJobs()}
}

// Expect tells the batch how many jobs it will get. An action with Over needs that number to spread the due times.
// A batch that expects one job keeps that job after it ends, as Operator.ChangeJob does.
func (b *Batch) Expect(jobs int64) {
	b.spread = bulkstore.NewSpread(b.action.Over, jobs)
	b.isSingle = jobs == 1
}

// ChangeJobs applies the action to some jobs of one queue, which share their Redis commands (see
// jobstore.Client.ChangeJobs). It returns a result for each id. The audit entries are written later, by Record.
func (b *Batch) ChangeJobs(ctx context.Context, q string, ids []string) []bulkstore.Changed {
	client, change := b.operator.Client, b.action.byID
	change.Spread, change.KeepAfterEnd, change.Resumed = b.spread, b.isSingle, b.operator.Resumed
	for _, id := range ids {
		if err := checkNewPayload(ctx, client, q, id, b.action.byID.Payload); err != nil {
			return slices.Repeat([]bulkstore.Changed{{Queue: q, Err: err}}, len(ids))
		}
	}
	kinds := make([]string, len(ids))
	if b.entryOf(q) < 0 { // only the entry of a single job has a kind
		kinds = b.operator.kindsOf(ctx, q, ids)
	}
	results := queuecontrol.Private.Jobs(client).ChangeJobs(ctx, q, ids, change)
	for i, r := range results {
		if r.Err != nil {
			continue
		}
		entry := store.AuditEntry{What: b.action.Name, Queue: r.Queue, Count: 1, Detail: b.action.Words}
		if at := b.entryOf(r.Queue); at >= 0 {
			entry.Count += b.entries[at].Count
			b.entries[at] = entry
			continue
		}
		entry.Target, entry.Job, entry.Kind = ids[i], ids[i], kinds[i]
		b.entries = append(b.entries, entry)
	}
	return results
}

// entryOf returns the position of the queue's entry in b.entries, or -1.
func (b *Batch) entryOf(q string) int {
	return slices.IndexFunc(b.entries, func(e store.AuditEntry) bool { return e.Queue == q })
}

// Record writes the entries for the jobs that were changed since its last call.
func (b *Batch) Record(ctx context.Context) {
	b.operator.record(ctx, b.entries...)
	b.entries = nil
}

// RescheduleWith returns the action that makes jobs due after delay, or at the time at if that is not zero. The due
// times are spread over the period over, starting then. If all three arguments are zero, the jobs are due at once.
func RescheduleWith(delay time.Duration, at time.Time, over time.Duration) JobAction {
	words := "now"
	if !at.IsZero() {
		words = "due " + view.Time(at).String()
	} else if delay > 0 {
		words = "due in " + jobdata.FormatDuration(delay)
	}
	if over > 0 {
		words += ", over " + jobdata.FormatDuration(over)
	}
	return JobAction{
		Name: store.ActionReschedule, States: []queue.State{queue.Waiting, queue.Delayed}, Words: words, Over: over,
		due:  &bulkstore.DueTime{Delay: delay, At: at, Over: over},
		byID: bulkstore.Change{Action: store.ActionReschedule, Due: bulkstore.DueTime{Delay: delay, At: at}},
		all: func(c *queue.Client, ctx context.Context, q string, s queue.State, f queue.Filter) iter.Seq2[queue.Progress, error] {
			return c.EditAll(ctx, q, s, f, queue.Edit{}) // the scope of f has the due time
		},
	}
}

// Reschedule makes a job due after delay, or at the time at if that is not zero. It returns the new due time.
func (o Operator) Reschedule(ctx context.Context, q, id string, delay time.Duration, at time.Time) (time.Time, error) {
	entry := o.jobEntry(ctx, store.ActionReschedule, q, id)
	due, err := queuecontrol.Private.WithReach(o.Client, store.ReportQueue(&entry.Queue)).Reschedule(ctx, q, id, delay, at)
	entry.Detail = "due " + view.Time(due).String()
	return due, o.finish(ctx, err, entry)
}

// Signal sends a signal to a job. The audit log records the signal's name, and never its value.
func (o Operator) Signal(ctx context.Context, q, id, name string, value json.RawMessage) error {
	entry := o.jobEntry(ctx, store.ActionSignal, q, id)
	err := queuecontrol.Private.WithReach(o.Client, store.ReportQueue(&entry.Queue)).Signal(ctx, q, id, name, value)
	entry.Detail = name
	return o.finish(ctx, err, entry)
}

// RunNow makes a job due at once.
func (o Operator) RunNow(ctx context.Context, q, id string) error {
	entry := o.jobEntry(ctx, store.ActionReschedule, q, id)
	_, err := queuecontrol.Private.WithReach(o.Client, store.ReportQueue(&entry.Queue)).Reschedule(ctx, q, id, 0, time.Time{})
	entry.Detail = "now"
	return o.finish(ctx, err, entry)
}
