package admin

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/callopts"
	"github.com/kelpiehq/kelpie/queue"
)

// JobAction can be done to one job, or to all that match a filter.
type JobAction struct {
	Name   string        // in the audit log
	States []queue.State // from which it takes jobs
	Words  string        // its options, such as "over 2h, priority 1"
	Over   time.Duration // for which a retry or a reschedule spreads the due times

	byID bulkstore.Change
	all  func(c *queue.Client, ctx context.Context, q string, s queue.State, f queue.Filter) iter.Seq2[queue.Progress, error]

	retry  queue.RetryOptions
	due    *bulkstore.DueTime // of a reschedule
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

// RetryWith is Retry with options. A plan spreads the jobs of each queue over the whole duration.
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
		Name: store.ActionRetry, States: []queue.State{queue.Dead}, Words: strings.Join(words, ", "), Over: o.Over, retry: o,
		byID: bulkstore.Change{Action: store.ActionRetry, Due: bulkstore.DueTime{Over: o.Over}, Priority: o.Priority, FromStart: o.FromStart},
		all: func(c *queue.Client, ctx context.Context, q string, _ queue.State, f queue.Filter) iter.Seq2[queue.Progress, error] {
			return c.RetryAllWith(ctx, q, f, o)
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

// ChangeJob does an action to one job. Cancel returns the new state of the job, and the other
// actions the one that it had.
//
// A job that it retries or edits is kept for at least an hour after its end, so that the operator can see
// whether the repair has worked. An action on several jobs keeps none of them, because that could fill Redis.
func (o Operator) ChangeJob(ctx context.Context, a JobAction, q, id string) (queue.State, error) {
	b := o.Batch(a)
	b.isSingle = true
	defer b.Record(ctx)
	r := b.ChangeJobs(ctx, q, []string{id})[0]
	return r.State, r.Err
}

// Batch does an action to many jobs by id. The jobs of one queue share an entry of the audit log.
type Batch struct {
	operator Operator
	action   JobAction
	entries  []store.AuditEntry
	spread   *bulkstore.Spread
	aside    map[string]map[string]string // by queue and id: the groups of strict jobs
	undo     *bulkstore.UndoJobs
	isSingle bool // the batch gets only one job
}

// Batch starts a batch. The caller ends it with Record, also after an error.
func (o Operator) Batch(a JobAction) *Batch {
	return &Batch{operator: o, action: a, aside: map[string]map[string]string{}, undo: bulkstore.NewUndoJobs()}
}

// Expect says how many jobs the batch will get. An action with Over needs that to spread their due times.
// A batch that expects one job keeps that job after its end, as Operator.ChangeJob does.
func (b *Batch) Expect(jobs int64) {
	b.spread = bulkstore.NewSpread(b.action.Over, jobs)
	b.isSingle = jobs == 1
}

// ChangeJobs is Operator.ChangeJob for some jobs of a queue, which share their commands: see
// queue.Client.ChangeJobs. It returns a result for each id, and leaves the audit log to Record.
func (b *Batch) ChangeJobs(ctx context.Context, q string, ids []string) []bulkstore.Changed {
	client := b.operator.Client.WithCallOptions(callopts.Options{Spread: b.spread, KeepAfterEnd: b.isSingle})
	for _, id := range ids {
		if err := checkNewPayload(ctx, client, q, id, b.action.byID.Payload); err != nil {
			return slices.Repeat([]bulkstore.Changed{{Queue: q, Err: err}}, len(ids))
		}
	}
	kinds := make([]string, len(ids))
	if b.entryOf(q) < 0 { // only the entry of a single job has a kind
		kinds = b.operator.kindsOf(ctx, q, ids)
	}
	results := client.ChangeJobs(ctx, q, ids, b.action.byID)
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

// RescheduleWith makes jobs due after delay, or at a time that is not zero. over spreads them from then on.
// With three zeros they run now.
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

// Reschedule makes a job due after delay, or at a time that is not zero. It returns the due time.
func (o Operator) Reschedule(ctx context.Context, q, id string, delay time.Duration, at time.Time) (time.Time, error) {
	entry := o.jobEntry(ctx, store.ActionReschedule, q, id)
	due, err := o.Client.WithCallOptions(callopts.ReportQueue(&entry.Queue)).Reschedule(ctx, q, id, delay, at)
	entry.Detail = "due " + view.Time(due).String()
	return due, o.finish(ctx, err, entry)
}

// Signal sends a signal to a job. The audit log gets its name, and never its value.
func (o Operator) Signal(ctx context.Context, q, id, name string, value json.RawMessage) error {
	entry := o.jobEntry(ctx, store.ActionSignal, q, id)
	err := o.Client.WithCallOptions(callopts.ReportQueue(&entry.Queue)).Signal(ctx, q, id, name, value)
	entry.Detail = name
	return o.finish(ctx, err, entry)
}

// RunNow makes a job due at once.
func (o Operator) RunNow(ctx context.Context, q, id string) error {
	entry := o.jobEntry(ctx, store.ActionReschedule, q, id)
	_, err := o.Client.WithCallOptions(callopts.ReportQueue(&entry.Queue)).Reschedule(ctx, q, id, 0, time.Time{})
	entry.Detail = "now"
	return o.finish(ctx, err, entry)
}
