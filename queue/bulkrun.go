package queue

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
)

// This file runs bulk operations, such as CancelAll, while nodes keep working on the queue.
//
// Suppose that CancelAll cancels the unfinished jobs of a queue. It first walks through the states, one after the
// other, and cancels each page of jobs that it reads. Meanwhile a delayed job becomes due, after the walk has
// finished the waiting jobs and before it has read the delayed jobs. The walk misses that job. So the operation
// then scans all unfinished jobs, in a way that finds a job even while its state changes, and cancels the jobs that
// it has missed. walk.go implements both the walk and the scan.
//
// The scan is needed if an operation covers several states, or if it is limited to counted jobs. These are the jobs
// that an earlier Count has recorded, when an operator was asked to confirm the operation (bulkstore.Scope.Only).
// If a counted job has changed to a state that the operation does not cover, it is reported in Progress.Left.
//
// Two sorts of jobs are set aside and changed last: the jobs of strictly ordered groups (strictbulk.go), and in a
// retry the undo jobs of flows (retry.go).

// bulk describes a bulk operation. op is "cancel", "remove", "retry", "edit" or "reschedule", and allowed lists the
// states in which the operation can change jobs. act sends one command for some jobs, and returns the script's
// outcome letter for each id. Its argument from lists the states that the jobs may have, separated by spaces.
type bulk struct {
	op, queue string
	state     State
	filter    Filter
	allowed   []State
	act       func(ctx context.Context, from State, ids []string) (string, error)
}

// bulkRefusals maps, for each operation, the outcome letters with which its script refuses a job to their errors.
var bulkRefusals = map[string]map[byte]error{"retry": jobstore.RetryRefusals, "edit": jobstore.EditRefusals, "reschedule": jobstore.RescheduleRefusals}

// send applies the operation to the jobs in ids that are in one of the states. If the jobs are large, the script
// handles only the first few, and marks the next job with the letter L. step.Looked tells how many jobs were
// handled, so that the caller can send the rest again. The letter M means that a job has changed to another state.
func (b bulk) send(ctx context.Context, states []State, ids []string) (step bulkstore.Ended, refused []Result, err error) {
	var from []string
	for _, s := range states {
		from = append(from, string(s))
	}
	outcomes, err := b.act(ctx, State(strings.Join(from, " ")), ids)
	if err != nil {
		return step, nil, err
	}
	outcomes, _, _ = strings.Cut(outcomes, "L")
	step.Looked = int64(len(outcomes))
	for i, outcome := range []byte(outcomes) {
		former, done := jobstore.FormerStates[outcome]
		refusal := bulkRefusals[b.op][outcome]
		if b.op == "retry" {
			former, done = Dead, outcome == 'O'
		}
		switch {
		case done:
			step.IDs, step.States = append(step.IDs, ids[i]), append(step.States, former)
		case refusal != nil:
			refused = append(refused, Result{ID: ids[i], Err: store.Wrap(b.op, b.queue, ids[i], refusal)})
		case outcome == 'M':
			step.Left = append(step.Left, ids[i])
		}
	}
	return step, refused, nil
}

// add adds one step to the progress. refused lists the jobs of that step that could not be changed.
func (p *Progress) add(step bulkstore.Ended, refused []Result) {
	p.Looked += step.Looked
	p.Done += int64(len(step.IDs))
	p.Skipped += step.Looked - int64(len(step.IDs)+len(refused))
	p.IDs, p.States = append(p.IDs, step.IDs...), append(p.States, step.States...)
	p.Failed = append(p.Failed, refused...)
	p.Left = append(p.Left, step.Left...)
}

// totals returns p without the lists of its step.
func (p *Progress) totals() Progress {
	return Progress{Looked: p.Looked, Done: p.Done, Skipped: p.Skipped}
}

// bulkRun contains the state of a bulk operation while a caller ranges over it.
type bulkRun struct {
	bulk
	client *Client
	yield  func(Progress, error) bool
	states []State // the states in which the jobs were selected
	from   []State // the states in which it changes a job; followDead can replace them

	progress Progress
	taken    int64           // how many jobs count towards Filter.Limit: changed or set aside
	handled  map[string]bool // jobs to skip if they turn up again: active when changed, refused, or reported as left
	moved    seenIDs         // rescheduled jobs, which the walk can meet again at their new due time
	willScan bool            // the scan is still to come

	willLookAgain bool     // an edit tries a job once more before it reports the job as left
	again         []string // the jobs for that second try
}

// bulk returns the iterator that runs a bulk operation. It validates the arguments and takes a snapshot of the
// queue, so that jobs which arrive later are skipped. It then changes the jobs, and finally the jobs that were set
// aside. If the caller has provided scope.Strict, the caller finishes those jobs itself.
func (c *Client) bulk(ctx context.Context, b bulk) iter.Seq2[Progress, error] {
	return func(yield func(Progress, error) bool) {
		r := bulkRun{bulk: b, client: c, yield: yield, states: b.filter.statesOf(b.state), handled: map[string]bool{}, moved: seenIDs{}}
		r.from = r.states
		scope := &r.filter.scope
		err := c.checkBulk(ctx, b.queue, b.state, b.filter, b.allowed)
		endsJobs := b.op == "cancel" || b.op == "remove"
		if err == nil && scope.Start == nil && endsJobs { // if Start is set, the count has finished the transfers
			err = c.jobs.FinishTransfers(ctx, b.queue)
		}
		if err == nil {
			scope.Start, err = c.startOf(ctx, b.queue, *scope)
		}
		if err != nil {
			yield(Progress{}, store.Wrap(b.op, b.queue, "", err))
			return
		}
		// Only waiting and delayed jobs need to be set aside. In each other state, a group has one strict job at
		// most.
		coversQueuedJobs := b.state == Waiting || b.state == Delayed || b.state == Unfinished
		ownsStrict := scope.Strict == nil && coversQueuedJobs
		if ownsStrict {
			scope.Strict = bulkstore.NewSetAside(r.states...)
		}
		r.adaptScope()
		if r.run(ctx) && ownsStrict {
			finishSetAside(ctx, scope.Strict, r.progress, yield)
		}
	}
}

// adaptScope chooses which jobs an edit or a reschedule sets aside, because the default is made for operations that
// end jobs. It also lets an edit reach the jobs that a node keeps claiming and returning: see jobstore.AwaitReturn.
func (r *bulkRun) adaptScope() {
	scope := &r.filter.scope
	aside := cmp.Or(scope.Strict, bulkstore.NewSetAside())
	switch r.op {
	case "edit": // an edit leaves no gap in a group, so it sets nothing aside
		aside.Takes = func(Order, State) bool { return false }
		scope.Start = new(scope.Start.WithReturned())
		r.willLookAgain = true
	case "reschedule":
		aside.Takes = func(o Order, s State) bool { return o != "" && s == Delayed }
		aside.Sort = bulkstore.Store.InDueOrder
	}
}

// run changes all jobs except those that are set aside: first in a walk, and then in a scan if the walk can have
// missed jobs. It returns false if the iteration must stop.
func (r *bulkRun) run(ctx context.Context) bool {
	counted := r.filter.scope.Only.Exact() && slices.Contains(bulkstore.UnfinishedStates, r.states[0])
	if counted {
		r.filter = r.filter.lasting()
	}
	walkCanMissJobs := counted || r.state == Unfinished
	r.willScan = len(r.filter.IDs) == 0 && walkCanMissJobs
	if ok := r.pass(ctx, r.client.walk(ctx, r.queue, r.state, r.filter)); !ok || !r.willScan {
		return ok && r.lookAgain(ctx)
	}
	r.willScan = false
	ok := r.pass(ctx, onlyMatches(r.client.scan(ctx, r.queue, bulkstore.UnfinishedStates, r.filter))) && r.lookAgain(ctx)
	if !ok || !counted {
		return ok
	}
	return r.followDead(ctx)
}

// lookAgain gives an edit its second try for the jobs that had left their state, usually because they were active
// for a moment. It returns false if the iteration must stop.
func (r *bulkRun) lookAgain(ctx context.Context) bool {
	r.willLookAgain = false
	if len(r.again) == 0 {
		return true
	}
	jobstore.AwaitReturn(ctx)
	r.progress = r.progress.totals()
	ids := r.again[:min(int64(len(r.again)), r.filter.room(r.taken))]
	var err error
	for ; len(ids) > 0 && err == nil; ids = ids[min(len(ids), page):] {
		err = r.change(ctx, ids[:min(len(ids), page)])
	}
	return r.yield(r.progress, store.Wrap(r.op, r.queue, "", err)) && err == nil
}

// followDead handles the counted jobs that have become dead since the count. It changes them if the operation
// also covers dead jobs, and otherwise reports them in Progress.Left.
func (r *bulkRun) followDead(ctx context.Context) bool {
	start := *r.filter.scope.Start
	start.ByTime = true
	if plan := r.filter.scope.Strict; plan != nil && slices.Contains(plan.States, Dead) {
		r.from = []State{Dead}
	}
	since := []store.Span{{Place: string(Dead), From: strconv.FormatInt(start.Millis, 10), To: "+inf"}}
	pages := r.client.pages(ctx, r.queue, Dead, since, position{}, page)
	return r.pass(ctx, onlyMatches(r.client.filterPages(ctx, r.queue, Dead, r.filter, start, pages)))
}

// onlyMatches makes a second pass count only the jobs that match the filter. The first pass has already counted the
// other jobs as skipped.
func onlyMatches(parts iter.Seq2[filtered, error]) iter.Seq2[filtered, error] {
	return func(yield func(filtered, error) bool) {
		parts(func(part filtered, err error) bool {
			part.looked = int64(len(part.fit))
			return yield(part, err)
		})
	}
}

// complete reports whether the operation is done, because it has reached Filter.Limit or has handled all counted
// jobs.
func (r *bulkRun) complete() bool { return r.filter.room(r.taken) == 0 || r.filter.scope.Only.Empty() }

// pass applies the operation to each page of parts, and yields the progress after each page. It returns false if
// the iteration must stop.
func (r *bulkRun) pass(ctx context.Context, parts iter.Seq2[filtered, error]) bool {
	if r.complete() {
		return true
	}
	for part, err := range parts {
		r.progress = r.progress.totals()
		if err == nil {
			r.progress.add(bulkstore.Ended{Looked: part.looked - int64(len(part.fit))}, part.failed)
			err = r.change(ctx, r.choose(part))
		}
		if !r.yield(r.progress, store.Wrap(r.op, r.queue, "", err)) || err != nil {
			return false
		}
		if r.complete() {
			break
		}
	}
	return true
}

// choose returns the jobs of a page that are to be changed at once. It sets jobs with OrderStrict aside for the
// end of the operation, and records the jobs that have changed to a state that the operation does not cover.
func (r *bulkRun) choose(part filtered) (ids []string) {
	scope := r.filter.scope
	for _, id := range part.fit {
		group, strict := part.strict[id]
		switch {
		case r.filter.room(r.taken+int64(len(ids))) == 0:
			return ids
		case r.handled[id] || r.moved.has(id): // a job may be listed twice
		case strict && scope.Strict.Groups[id] != "": // this job is already set aside
		case !scope.Only.Has(r.queue, r.states, id):
			r.progress.add(bulkstore.Ended{Looked: 1}, nil)
		case !slices.Contains(r.from, part.state):
			if scope.Only.Exact() || part.started[id] || r.willLookAgain {
				r.record(bulkstore.Ended{Looked: 1, Left: []string{id}}, nil)
			}
		case strict:
			r.setAside(id, group)
		default:
			ids = append(ids, id)
		}
	}
	return ids
}

// change applies the operation to some jobs, in several commands if the jobs are large. In a retry, it first sets
// the undo jobs of flows aside.
func (r *bulkRun) change(ctx context.Context, ids []string) error {
	if undo := r.filter.scope.Undo; undo != nil {
		ids = slices.DeleteFunc(ids, undo.Has) // a job may be listed twice
		work, err := undo.Take(ctx, r.client.store, r.queue, ids)
		if err != nil {
			return err
		}
		r.taken += int64(len(ids) - len(work))
		ids = work
	}
	for len(ids) > 0 {
		step, refused, err := r.send(ctx, r.from, ids)
		if err != nil {
			return err
		}
		if r.willScan { // do not report these jobs yet, because they may be back in their state when the scan comes
			step.Left = nil
		}
		r.record(step, refused)
		ids = ids[step.Looked:]
	}
	return nil
}

// record adds a step to the progress, and remembers the jobs of the step, so that a later page or the scan does not
// change or report them again. While an edit has its second try to come, the jobs that have left their state are
// kept for that try instead of being reported.
func (r *bulkRun) record(step bulkstore.Ended, refused []Result) {
	if r.willLookAgain {
		for _, id := range step.Left {
			r.handled[id] = true
		}
		r.again = append(r.again, step.Left...)
		step.Looked, step.Left = step.Looked-int64(len(step.Left)), nil
	}
	r.progress.add(step, refused)
	r.taken += int64(len(step.IDs))
	for i, id := range step.IDs {
		r.filter.scope.Only.Delete(r.queue, r.states, id)
		if step.States[i] == Active {
			r.handled[id] = true
		} else if r.op == "reschedule" {
			r.moved.add(id)
		}
	}
	for _, result := range refused {
		r.handled[result.ID] = true
	}
	for _, id := range step.Left {
		r.filter.scope.Only.Delete(r.queue, r.states, id)
		r.handled[id] = true
	}
}
