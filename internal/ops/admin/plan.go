package admin

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator who wants to remove all jobs that match a filter is first shown their number, and asked to confirm.
// Meanwhile new jobs arrive and others change their state, but the action must stay within what was confirmed. So
// Count notes the number of jobs and a snapshot of each queue in a Plan, and Apply keeps to both.
//
// The command line keeps the plan in memory while it asks. The HTTP API and the dashboard get the confirmation in a
// second request, and must count again. They use Exceeds, KeepTo and Rewind to limit the second count to the jobs
// of the first.

// briefEntries is the largest number of audit entries that a plan with Brief writes.
const briefEntries = 20

// Plan is an action on the jobs that match a filter.
type Plan struct {
	Action JobAction
	Filter queue.Filter        // its field Limit applies to all parts together
	IDs    map[string][]string // by queue: only these jobs; a queue without an entry is not limited by id
	Parts  []Part
	Words  string // the filter, for the audit log

	// Counted, if set, records the jobs that Count finds, and Apply then changes no other jobs. Without it, an
	// older job that enters a selected state after the count can be changed in place of a counted job. Apply
	// consumes the set.
	Counted *bulkstore.IDSet
	// Brief makes the audit entry name the job if the plan contains only one. It also merges more than 20 entries
	// into one, so that a single action cannot push everything else out of the audit log.
	Brief bool

	counts    []call // the calls for which Count has found jobs
	uncounted []Part // the parts before Count has dropped the empty ones
	confirmed bool   // Counted is from an earlier count
}

// Part is the selected jobs of one queue in one state.
type Part struct {
	Queue string
	State queue.State
	Jobs  int64 // 0 until they are counted
}

// call is the work that one bulk call of the client does: one or more parts of the same queue. The states waiting,
// delayed and active share a call, because jobs keep moving between them.
type call struct {
	queue  string
	states []queue.State
	jobs   int64           // 0 until they are counted
	start  *store.Snapshot // the queue at the time of the count
}

func (c call) state() queue.State {
	if len(c.states) > 1 {
		return queue.Unfinished
	}
	return c.states[0]
}

// calls returns the calls of a plan, queue by queue.
func (p Plan) calls() (all []call) {
	if p.uncounted != nil {
		return p.counts
	}
	for i, part := range p.Parts {
		if i > 0 && p.Parts[i-1].Queue == part.Queue {
			continue
		}
		for _, states := range bulkstore.JoinUnfinished(p.statesOf(part.Queue)) {
			all = append(all, call{queue: part.Queue, states: states})
		}
	}
	return all
}

// Parts returns a part for each queue and state.
func Parts(queues []string, states ...queue.State) (parts []Part) {
	for _, q := range queues {
		for _, s := range states {
			parts = append(parts, Part{Queue: q, State: s})
		}
	}
	return parts
}

// Total returns how many jobs a counted plan changes at most.
func (p Plan) Total() (n int64) {
	for _, part := range p.Parts {
		n += part.Jobs
	}
	if p.Filter.Limit > 0 {
		return min(n, int64(p.Filter.Limit))
	}
	return n
}

// Exceeds reports whether the plan contains over 10 % more jobs than the operator expects. It is for callers that
// count again when the confirmation arrives.
func (p Plan) Exceeds(expected int64) bool { return p.Total()-expected > expected/10 }

// filterOf returns the filter for the call c. done is the number of jobs that earlier calls have handled. It
// returns false if those calls have used up the plan's limit.
func (p Plan) filterOf(c call, done int64) (queue.Filter, bool) {
	f := p.Filter
	f.IDs = p.IDs[c.queue]
	if f.Limit > 0 {
		if f.Limit -= int(done); f.Limit <= 0 {
			return f, false
		}
	}
	// Normally the call is limited to the number of counted jobs. But a confirmed job that was changing its state
	// may be missing from the second count, so that number could be too low.
	followsConfirmed := p.confirmed && slices.Contains(bulkstore.UnfinishedStates, c.states[0])
	if c.jobs > 0 && !followsConfirmed && (f.Limit == 0 || f.Limit > int(c.jobs)) {
		f.Limit = int(c.jobs)
	}
	return f, true
}

// Count counts the matching jobs. It returns the plan with the number of jobs in each part, and without the empty
// parts.
func (o Operator) Count(ctx context.Context, p Plan) (Plan, error) {
	var parts []Part
	var total int64
	for _, c := range p.calls() {
		f, ok := p.filterOf(c, total)
		if !ok {
			break
		}
		if p.Action.Name == store.ActionCancel || p.Action.Name == store.ActionRemove {
			err := queuecontrol.Private.Jobs(o.Client).FinishTransfers(ctx, c.queue)
			if err != nil && !errors.Is(err, queue.ErrRefused) { // a user who may only read can count too
				return Plan{}, store.Wrap("count", c.queue, "", err)
			}
		}
		start, err := store.Of(o.Client).Snapshot(ctx, c.queue)
		if err != nil {
			return Plan{}, store.Wrap("count", c.queue, "", err)
		}
		start.ByTime = c.state() == queue.Active // active jobs have no position
		c.start = &start
		scope := bulkstore.Scope{States: c.states, Start: c.start, Record: p.Counted, Sizes: map[queue.State]int64{}}
		if c.jobs, err = o.Client.Count(ctx, c.queue, c.state(), queuecontrol.Private.Within(f, scope)); err != nil {
			return Plan{}, err
		}
		moving, err := o.countMoving(ctx, p.Action, c, scope.Sizes)
		if err != nil {
			return Plan{}, err
		}
		if c.jobs += moving; c.jobs == 0 {
			continue
		}
		for _, s := range c.states {
			if scope.Sizes[s] > 0 {
				parts = append(parts, Part{c.queue, s, scope.Sizes[s]})
			}
		}
		p.counts, total = append(p.counts, c), total+c.jobs
	}
	p.Parts, p.uncounted = parts, p.Parts
	return p, nil
}

// KeepTo limits a counted plan to the jobs of an earlier count. counted is the text form of that count's Counted.
// It is for callers that count again when the confirmation arrives.
func (p *Plan) KeepTo(counted string) {
	p.Counted = bulkstore.ParseIDSet(counted)
	p.confirmed = p.Counted.Exact()
}

// CountedAt returns a time by which all jobs of a counted plan had arrived, by the clock of Store.Now. The caller
// later passes it to Rewind. The plan must contain jobs.
func (o Operator) CountedAt(ctx context.Context, p Plan) (time.Time, error) {
	if p.Counted.Exact() { // the set keeps later jobs out, and two clocks cannot be compared exactly
		return store.Of(o.Client).Now(ctx)
	}
	last := p.counts[len(p.counts)-1]
	ahead, err := o.clockAhead(ctx, last.queue)
	return time.UnixMilli(last.start.Millis).Add(-ahead), err
}

// Rewind makes a counted plan leave out the jobs that were enqueued or have ended after asked, which is a time from
// CountedAt. It is for callers that count again when the confirmation arrives.
func (o Operator) Rewind(ctx context.Context, p *Plan, asked time.Time) error {
	for _, c := range p.counts {
		ahead, err := o.clockAhead(ctx, c.queue)
		if err != nil {
			return err
		}
		c.start.Millis, c.start.ByTime = asked.Add(ahead).UnixMilli(), true
	}
	return nil
}

// clockAhead returns how far the clock of a queue's master is ahead of Store.Now.
func (o Operator) clockAhead(ctx context.Context, q string) (time.Duration, error) {
	s := store.Of(o.Client)
	if s.Cluster == nil {
		return 0, nil
	}
	now, err := s.Now(ctx)
	if err != nil {
		return 0, err
	}
	there, err := s.NowOf(ctx, q)
	return there.Sub(now), err
}

// Step is one batch of Apply.
type Step struct {
	Queue  string
	IDs    []string       // the jobs that the step has changed
	States []queue.State  // the previous state of each of these jobs
	Failed []queue.Result // jobs that it could not change
	Left   []string       // jobs that have moved to a state that the plan does not cover
}

// Apply carries out a plan in batches, and yields a Step for each batch. It stops after an error, and writes the
// audit log when the loop ends.
//
// A counted plan changes no more jobs than were counted, and no job that arrived after the count. A plan that was
// not counted changes all matching jobs that exist when Apply reaches their queue. Both kinds of plan follow a job
// that moves between waiting, delayed and active, as far as the plan covers these states.
//
// A cancel or a removal ends the jobs of strict groups after the other jobs of their queue (see
// bulkstore.SetAside). A retry handles the jobs of undo steps after the other jobs of all queues (see
// bulkstore.UndoJobs). If a counted plan retries or edits only one job, that job is kept after it ends, as with
// ChangeJob.
func (o Operator) Apply(ctx context.Context, p Plan) iter.Seq2[Step, error] {
	return func(yield func(Step, error) bool) {
		a := application{Plan: p, client: o.Client, yield: yield, entryOf: map[Part]int{}, undo: bulkstore.NewUndoJobs()}
		a.resumed = cmp.Or(o.Resumed, bulkstore.NewResumedFlows())
		a.isSingle = p.Total() == 1
		defer func() {
			if p.Brief && len(a.entries) > briefEntries {
				a.entries = []store.AuditEntry{{What: p.Action.Name, Count: int(a.done), Detail: p.detail("in several queues")}}
			}
			o.record(ctx, a.entries...)
		}()
		for rest := p.calls(); len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].queue == rest[0].queue {
				n++
			}
			if !a.changeQueue(ctx, rest[:n]) {
				return
			}
			rest = rest[n:]
		}
		a.retryUndoJobs(ctx)
	}
}

// application holds the state of one run of Apply.
type application struct {
	Plan
	client   *queue.Client
	yield    func(Step, error) bool
	entries  []store.AuditEntry
	entryOf  map[Part]int // the index in entries, by queue and state
	done     int64
	undo     *bulkstore.UndoJobs
	resumed  *bulkstore.ResumedFlows // one record for all queues
	isSingle bool                    // the plan has counted one job, which is therefore kept after its end
}

// changeQueue makes the calls of one queue. It returns false if Apply must end.
func (a *application) changeQueue(ctx context.Context, calls []call) bool {
	q := calls[0].queue
	aside := bulkstore.NewSetAside(a.statesOf(q)...)
	for _, c := range calls {
		f, ok := a.filterOf(c, a.done+int64(len(aside.Groups))+a.undo.Len())
		if !ok {
			break
		}
		scope := bulkstore.Scope{States: c.states, Start: c.start, Due: a.Action.due, KeepAfterEnd: a.isSingle, Resumed: a.resumed}
		if a.Action.Name != store.ActionRetry {
			scope.Strict = aside
		} else {
			scope.Undo = a.undo
		}
		if c.jobs > 0 {
			scope.Only = a.Counted
		}
		for progress, err := range a.Action.all(a.client, ctx, q, c.state(), queuecontrol.Private.Within(f, scope)) {
			if !a.report(q, progress, err) {
				return false
			}
		}
	}
	if aside.Finish == nil {
		return true
	}
	for step, err := range aside.Finish(ctx) {
		if !a.report(q, queue.Progress{IDs: step.IDs, States: step.States, Left: step.Left}, err) {
			return false
		}
	}
	return true
}

// statesOf returns the states from which the plan takes the jobs of a queue.
func (p Plan) statesOf(q string) (states []queue.State) {
	parts := p.uncounted
	if parts == nil {
		parts = p.Parts
	}
	for _, part := range parts {
		if part.Queue == q && !slices.Contains(states, part.State) {
			states = append(states, part.State)
		}
	}
	return states
}

// report counts the changed jobs for the audit log, and yields them as a Step. It returns false if Apply must end.
func (a *application) report(q string, p queue.Progress, err error) bool {
	for i, id := range p.IDs {
		a.note(q, p.States[i], id)
	}
	return a.yield(Step{q, p.IDs, p.States, p.Failed, p.Left}, err) && err == nil
}

// note counts a changed job for the audit log.
func (a *application) note(q string, s queue.State, id string) {
	key := Part{Queue: q, State: s}
	if _, ok := a.entryOf[key]; !ok {
		a.entryOf[key] = len(a.entries)
		a.entries = append(a.entries, store.AuditEntry{What: a.Action.Name, Queue: q, Detail: a.detail(string(s))})
	}
	entry := &a.entries[a.entryOf[key]]
	entry.Count++
	a.done++
	if a.Brief && a.done == 1 && a.Total() == 1 {
		entry.Target = id
	}
}

func (p Plan) detail(where string) string {
	return strings.Join(slices.DeleteFunc([]string{where, p.Action.Words, p.Words}, func(s string) bool { return s == "" }), ", ")
}
