package flows

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// pass is one unit of the sweeper's work on a flow. The package comment lists its parts.
type pass struct {
	*record
	runner *Runner
	sender *sender
	now    int64 // by the clock of the flows
	due    bool  // the flow has asked for this pass
	full   bool  // the Redis of one of its queues is out of memory
	stops  bool  // a look has found a group that a dead job of the flow stops

	replans bool // the planned time of the scan does not count: see rescan.go

	hinted     map[flowrules.Number]string        // the jobs whose end was announced, with their ids
	early      map[flowrules.Number]flowrules.Job // the jobs that came with the record
	unsent     []flowrules.Number
	scanned    []flowrules.Number
	scans      bool             // the pass takes a page of the scan
	scanTo     flowrules.Number // where the next page begins; 0 if this is the last one
	scanGoesOn bool             // a page is left after this pass

	rerunWaits     bool  // for an old job that is still active, or for its queue
	holds          bool  // an undo step has jobs in its queue, so no failed job may run again
	withdrawsUntil int64 // by the clock of a queue: later jobs of a deferred step stay there

	decided  map[flowrules.Number]bool // false: its queue could not be asked
	ages     map[string]int64          // by queue: its time before the save
	copies   map[string][]string       // by queue: the jobs with large results that this pass records
	existing []string                  // the ids that an enqueue has found taken
	flowrules.Decisions
	failure error // of a queue
}

// Outcome describes the work that remains after a pass.
type Outcome struct {
	Again bool     // the flow needs another pass at once
	Hints []string // ids of jobs that may have ended, for a later pass to check
	Large bool     // more than a page of its jobs is enqueued and has not ended

	// Pause is the time from the start of this pass to the next planned pass, and at most retryEvery. It is 0
	// if this pass has planned none.
	Pause time.Duration
}

// run makes one pass. hints are ids of jobs that may have ended. If a queue fails, the pass goes on
// without it and reports the error to the runner.
func (p *pass) run(ctx context.Context, uid string, hints []string) (Outcome, error) {
	if err := p.read(ctx, uid, hints); err != nil {
		return Outcome{Hints: hints}, err
	}
	p.replan()
	hidden := p.State == flowrules.Removed && p.Closing && !p.Closed // it ends its jobs like a cancelled flow
	if hidden {
		p.State = Running
	}
	if !p.exists() || p.State != Running && p.now >= p.ExpiresAt() {
		return p.delete(ctx)
	}
	var jobs []flowrules.Job
	if !p.IsFinal() {
		p.full = !p.Cancelling && p.isFull(ctx)
		p.holds = !p.Cancelling && p.IsWithdrawing()
		numbers, err := p.choose(ctx)
		current := false
		if err == nil {
			jobs, current, err = p.jobsOf(ctx, numbers)
		}
		if !current {
			return Outcome{Again: err == nil, Hints: hints}, err
		}
	}
	if len(jobs) == 0 && !p.due {
		return Outcome{}, nil
	}
	withdrawn, err := p.prepare(ctx)
	if err != nil {
		return Outcome{Hints: hints}, err
	}
	p.decide(ctx, jobs)
	p.MarkOutdated(p.Saved)
	p.KeepPayloads(slices.Concat(jobs, withdrawn), &p.Decisions)
	p.advance(ctx)
	p.MarkOutdated(p.Status.Steps) // a step may have started behind an outdated one
	p.takeStarted(ctx)
	orphans := p.findOrphans(ctx)
	p.planSleep(ctx, jobs)
	next := p.rerunPass(p.nextPass())
	if hidden {
		if p.Closed, p.State = p.State != Running, flowrules.Removed; p.Closed {
			next = p.now + flowrules.MinRetention.Milliseconds()
		}
	}
	if saved, err := p.save(ctx, p.Writes, p.copies, next); !saved {
		return Outcome{Again: err == nil, Hints: hints}, err
	}
	p.replans = false
	p.cancelOrphans(ctx, orphans)
	p.send(ctx)
	p.runner.report(p.failure)
	p.runner.setbacks.note(p, time.Now())
	return p.outcome(next), nil
}

// prepare does a page of the work before steps can start again. It returns the jobs that it has looked at.
func (p *pass) prepare(ctx context.Context) (jobs []flowrules.Job, err error) {
	if jobs, err = p.withdrawDeferred(ctx); err == nil && len(jobs) == 0 {
		err = p.prepareRerun(ctx)
	}
	if p.holds && p.rerunWaits {
		p.Scan.At = p.now + retryEvery.Milliseconds()
	} else if p.holds {
		p.Scan.At = p.now
	}
	return jobs, err
}

func (p *pass) outcome(next int64) Outcome {
	out := Outcome{Again: next <= p.now, Hints: p.existing, Large: p.Taken() > flowrules.PageJobs, Pause: p.pauseUntil(next)}
	for n, id := range p.hinted {
		if _, handled := p.decided[n]; !handled && !p.IsFinal() {
			out.Hints = append(out.Hints, id)
		}
	}
	return out
}

func (p *pass) pauseUntil(next int64) time.Duration {
	return time.Duration(min(max(next-p.now, 0), retryEvery.Milliseconds())) * time.Millisecond
}

// choose returns the jobs of this pass.
func (p *pass) choose(ctx context.Context) (numbers []flowrules.Number, err error) {
	if p.unsent = p.Unsent(); p.full {
		p.unsent = p.unsent[:min(len(p.unsent), p.RoomForNew())]
	}
	if p.scans = p.now >= p.Scan.At && len(p.unsent) < flowrules.PageJobs && !p.holds; p.scans {
		if err := p.scan(ctx); err != nil {
			return nil, err
		}
	}
	taken := map[flowrules.Number]bool{}
	numbers = slices.Concat(p.unsent, p.scanned)
	for _, n := range numbers {
		taken[n] = true
	}
	first := len(numbers)
	for n := range p.hinted {
		if n.Step() >= len(p.Status.Steps) || n.Index() >= p.Status.Steps[n.Step()].Sent {
			delete(p.hinted, n) // a later pass takes it as unsent
		} else if !taken[n] {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers[first:])
	return numbers, nil
}

// scan finds the open jobs of the next page.
func (p *pass) scan(ctx context.Context) error {
	spans, last := p.ToScan()
	pipe, pages := p.store.Redis.Pipeline(), make([]*redis.ZSliceCmd, len(spans))
	for i, s := range spans {
		pages[i] = pipe.ZRangeByScoreWithScores(ctx, p.store.Keys.Flow(p.UID, "open"), &redis.ZRangeBy{Min: s.From.String(), Max: "(" + s.To.String(), Count: flowrules.PageJobs + 1})
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return store.WrapError("read flow", err)
	}
	for _, page := range pages {
		for _, z := range page.Val() {
			p.scanned = append(p.scanned, flowrules.Number(z.Score))
		}
	}
	if len(p.scanned) > flowrules.PageJobs {
		p.scanned, p.scanTo = p.scanned[:flowrules.PageJobs], p.scanned[flowrules.PageJobs]
	} else if !last {
		p.scanTo = spans[len(spans)-1].To
	}
	return nil
}

// decide asks the queues and applies the rules. It stops when the writes are large enough for one save.
func (p *pass) decide(ctx context.Context, jobs []flowrules.Job) {
	p.decided = make(map[flowrules.Number]bool, len(jobs))
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j flowrules.Job) bool {
		isLeft := j.Completed || p.holds && p.isRetried(&j) && !j.IsDeferred() // the required scan comes back to it
		if isLeft {
			p.decided[j.Number] = true
		}
		return isLeft
	})
	queues, split := p.byQueue(jobs)
	bytes := 0
	for _, name := range queues {
		if bytes >= store.MaxBatchBytes || p.hasFullSave() {
			return
		}
		var found []flowrules.Found
		asked := p.onQueue(ctx, name, func(ctx context.Context) (err error) {
			found, err = p.look(ctx, name, split[name])
			return err
		})
		for i, j := range split[name] {
			if asked && (i >= len(found) || p.hasFullSave()) {
				break
			}
			if p.decided[j.Number] = asked; asked {
				before, step := p.Bytes, &p.Status.Steps[j.Number.Step()]
				completed := step.Completed
				if p.Decide(j, found[i], &p.Decisions); step.Completed > completed {
					p.noteCopy(name, &j, found[i])
				}
				bytes += len(found[i].Result) + p.Bytes - before
			}
		}
	}
}

func (p *pass) hasFullSave() bool { return len(p.Writes) >= store.MaxAdded }

// onQueue makes a call to a queue, unless that is away. It reports whether the call has succeeded.
func (p *pass) onQueue(ctx context.Context, name string, call func(context.Context) error) bool {
	err := p.runner.onQueue(ctx, name, call)
	p.failure = cmp.Or(p.failure, err)
	return err == nil
}

// advance moves the cursors behind the handled jobs, plans the next scan and starts steps.
func (p *pass) advance(ctx context.Context) {
	if p.IsFinal() {
		return
	}
	for _, n := range p.unsent {
		if _, handled := p.decided[n]; handled && p.Status.Steps[n.Step()].Sent == n.Index() {
			p.Status.Steps[n.Step()].Sent++
		}
	}
	if len(p.Enqueue)+len(p.Cancel)+len(p.Remove) > 0 || p.failure != nil {
		p.ScanSoon(p.now)
	}
	p.scanGoesOn = p.scanTo != 0
	for _, n := range slices.Backward(p.scanned) {
		if asked, handled := p.decided[n]; !handled {
			p.scanTo, p.scanGoesOn = n, true
		} else if !asked {
			p.Scan.Missed = true
		}
	}
	p.admit()
	p.Enqueue = p.InOrder(p.Enqueue, [][]flowrules.Number{p.scanned, p.unsent}, func(n flowrules.Number) bool { return p.isStored(ctx, n) })
	if p.stops {
		p.SawStop(len(p.Writes)+len(p.unsent)+len(p.hinted) > 0 || p.Scan.Required && !p.Cancelling)
	}
	missed := p.Scan.Missed
	if p.scans {
		delay := p.runner.pace(len(p.scanned) - len(p.Writes) - len(p.Enqueue) - len(p.Cancel))
		if p.Scan.Next, p.Scan.At = p.scanTo, p.now+delay; !p.scanGoesOn {
			p.EndScan(p.now)
		}
	}
	p.PlanRescan(p.now, p.scans && !p.scanGoesOn, missed)
	for i := range p.Writes {
		p.Status.Steps[p.Writes[i].Number.Step()].ChangedAt = p.now
	}
	p.Advance(p.now)
}

// send changes the queues. If a call fails, the next scan finds what is left.
func (p *pass) send(ctx context.Context) {
	if !p.cancelLastFirst(ctx) {
		return
	}
	for _, work := range []struct {
		jobs []flowrules.Job
		call func(context.Context, *record, string, int64, []flowrules.Job) error
	}{{p.Enqueue, p.enqueue}, {p.Cancel, p.sender.cancel}, {p.Remove, p.sender.remove}} {
		queues, split := p.byQueue(work.jobs)
		for _, name := range queues {
			p.onQueue(ctx, name, func(ctx context.Context) error { return work.call(ctx, p.record, name, p.ages[name], split[name]) })
		}
	}
}

// enqueue stores jobs. Once Redis has refused some for lack of memory, later passes force a few in.
func (p *pass) enqueue(ctx context.Context, r *record, queue string, age int64, jobs []flowrules.Job) error {
	script := store.EnqueueScript
	if p.full {
		script = store.ForcedEnqueueScript
	}
	existing, err := p.sender.enqueue(ctx, script, r, queue, age, jobs)
	p.existing = append(p.existing, existing...)
	if errors.Is(err, store.ErrFull) {
		p.runner.noteFull(queue)
	}
	return err
}

// delete hides a flow whose retention is over. Later passes remove a page of its jobs each, and then
// the record. Sent counts the jobs that are left.
func (p *pass) delete(ctx context.Context) (Outcome, error) {
	if !p.due {
		return Outcome{}, nil
	}
	next := p.now
	if p.exists() {
		p.State = flowrules.Removed
	} else {
		p.IncludeDeferred()
		removed, err := p.removeJobs(ctx)
		if err != nil {
			return Outcome{}, err
		}
		if next += p.runner.pace(removed); !slices.ContainsFunc(p.Status.Steps, func(s flowrules.Progress) bool { return s.Sent > 0 }) {
			p.State = deleted
		}
	}
	saved, err := p.save(ctx, nil, nil, next)
	if err != nil || saved && p.State == deleted {
		return Outcome{}, err
	}
	return Outcome{Again: !saved || next <= p.now, Pause: p.pauseUntil(next)}, nil
}

func (p *pass) removeJobs(ctx context.Context) (int, error) {
	var numbers []flowrules.Number
	for step, progress := range p.Status.Steps {
		for i := progress.Sent - 1; i >= 0 && len(numbers) < flowrules.PageJobs; i-- {
			numbers = append(numbers, flowrules.NumberOf(step, i))
		}
	}
	jobs, _, err := p.readJobs(ctx, numbers)
	queues, split := p.byQueue(jobs)
	for _, name := range queues {
		err = cmp.Or(err, p.runner.onQueue(ctx, name, func(ctx context.Context) error {
			pipe := p.store.Redis.Pipeline()
			size, now := pipe.HLen(ctx, p.store.Keys.Of(name, "jobs")), pipe.Time(ctx)
			if _, err := pipe.Exec(ctx); err != nil || size.Val() == 0 { // a call would leave a key in a removed queue
				return store.Wrap("remove", name, "", err)
			}
			return p.sender.forget(ctx, p.record, name, now.Val().UnixMilli(), split[name])
		}))
	}
	for _, j := range jobs {
		p.Status.Steps[j.Number.Step()].Sent--
	}
	return len(jobs), err
}
