package flows

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file contains the pass: one unit of the sweeper's work on one flow. The flow's record says which jobs
// should be in the queues, but workers end jobs without touching that record. A pass asks the queues what has
// become of some jobs (a "look"), writes the answers to the record (a "save"), and only then enqueues jobs.
//
// Example: the step "publish" waits for the step "resize", which has one job. That job completes, and its queue
// announces the end. The sweeper gives the job's id to a pass as a "hint". The pass looks at the job, counts it
// as completed, starts "publish", saves the record, and enqueues the job of "publish". If the hint or the
// enqueue is lost, the "scan" makes up for it: that is a periodic check of all unfinished jobs, a page of 500 in
// each pass.
//
// A retry of the flow can affect steps that have already started. An "undo step", such as a refund after a
// failed shipment, is "deferred": its start is taken back, and its jobs are "withdrawn" (cancelled in their
// queue), so that the failed work runs again first (undo.go). A step is "outdated" if a step before it has run
// again since its start (rerun.go).
//
// All progress is stored in the record, so the sweeper may crash at any point. The package comment explains why
// two sweepers may also work on one flow at once.

// pass contains the state of one pass. The embedded record is the pass's own copy of the flow: the pass changes
// it in memory, and no change counts until save has succeeded.
type pass struct {
	*record
	runner *Runner
	sender *sender
	now    int64 // in ms, by the clock of the Redis that stores the flows
	due    bool  // the time that was planned for the flow's next pass has come
	full   bool  // the Redis of one of the flow's queues is out of memory: see full.go

	sawBlockedGroup bool // a look has found a strict group that a dead job of the flow blocks

	hinted     map[flowrules.Number]string // the jobs whose end was announced, with their ids
	known      knownJobs                   // the jobs that need not be read again: see recall.go
	unsent     []flowrules.Number          // the jobs that this pass is the first to handle
	scanned    []flowrules.Number          // the unfinished jobs on this pass's page of the scan
	bare       map[flowrules.Number]bool   // the scanned jobs whose payloads have not been read
	scans      bool                        // this pass checks a page of the scan
	scanTo     flowrules.Number            // where the next page begins; 0 if this page is the last
	scanGoesOn bool                        // another page of the scan is left after this pass

	// rerunWaits is true if the pass could not take any old job of an outdated or deferred step out of its
	// queue, because a job is still active or the queue could not be asked.
	rerunWaits bool
	// withdrawing is true while jobs of an undo step must still leave their queue. No failed job may run again
	// until they have left, because the work and its undo would then run at the same time.
	withdrawing bool
	// withdrawsUntil is a time by the clock of a deferred step's queue. A look leaves alone the jobs of that step
	// that were enqueued later: see withdrawPage.
	withdrawsUntil int64

	// decided contains the jobs that the pass has handled. The value is false if the job's queue could not be
	// asked. A job is absent if the pass has reached a size limit before that job.
	decided map[flowrules.Number]bool
	// unfinished contains the jobs that a look has found unfinished in their queues.
	unfinished map[flowrules.Number]bool
	// ages stores, by queue, the time of that queue's clock from before the save. The calls that change the
	// queue after the save carry this time, so that Redis can reject a call that arrives over 5 minutes late.
	ages     map[string]int64
	copies   map[string][]string // by queue: the ids of the jobs whose large results this pass records
	existing []string            // the ids of the jobs that an enqueue has found in their queue already
	flowrules.Decisions
	failure error // the error of a failed call to a queue
}

// Outcome describes the work that remains after a pass.
type Outcome struct {
	Again bool     // the flow needs another pass at once
	Hints []string // ids of jobs that may have ended, for a later pass to check
	Large bool     // more than a page of the flow's jobs is enqueued and has not ended

	// Pause is the time from the start of this pass to the next planned pass, and at most retryEvery. It is 0
	// if this pass has planned none.
	Pause time.Duration
}

// run makes one pass over the flow with the given uid. hints are the ids of jobs that may have ended.
//
// If a call to a queue fails, the pass goes on without that queue and reports the error to the runner, so that
// the steps in other queues still advance. If a client or another sweeper changes the record during the pass,
// run enqueues nothing, and returns the hints with a request for another pass.
func (p *pass) run(ctx context.Context, uid string, hints []string) (Outcome, error) {
	if err := p.read(ctx, uid, hints); err != nil {
		return Outcome{Hints: hints}, err
	}
	defer p.runner.awaitTurnIfLarge(&p.Flow)()
	p.PlanFirstScan(p.now)
	if slices.Contains(hints, ScanHint) && p.exists() && !p.IsFinal() {
		p.ScanSoon(p.now)
		p.Scan.At, p.due = min(p.Scan.At, p.now), true
	}

	// A user has removed a failed flow, whose dead jobs and the jobs behind them are still in the queues. The
	// pass treats the flow as a running flow that is being cancelled, and hides it again before the save.
	hidden := p.State == flowrules.Removed && p.Closing && !p.Closed
	if hidden {
		p.State = Running
	}
	retentionIsOver := p.State != Running && p.now >= p.ExpiresAt()
	if !p.exists() || retentionIsOver {
		return p.delete(ctx)
	}

	// Choose the jobs of this pass, and read them from the record.
	var jobs []flowrules.Job
	if !p.IsFinal() {
		p.full = !p.Cancelling && p.isFull(ctx)
		p.withdrawing = !p.Cancelling && p.IsWithdrawing()
		var current bool
		var err error
		jobs, current, err = p.choose(ctx)
		if !current {
			return Outcome{Again: err == nil, Hints: hints}, err
		}
	}
	if len(jobs) == 0 && !p.due {
		return Outcome{}, nil
	}

	// Ask the queues, and decide what changes.
	withdrawn, err := p.prepare(ctx)
	if err != nil {
		return Outcome{Hints: hints}, err
	}
	jobs = p.decide(ctx, jobs)
	p.MarkOutdated(p.Saved)
	p.KeepPayloads(slices.Concat(jobs, withdrawn), &p.Decisions)
	p.advance(ctx)
	p.MarkOutdated(p.Status.Steps) // a step may have started behind an outdated one
	p.takeStarted(ctx)
	orphans := p.findOrphans(ctx)
	p.planSleep(ctx, jobs)
	next := p.rerunPass(p.nextPass())
	if hidden {
		p.Closed = p.State != Running
		p.State = flowrules.Removed
		if p.Closed { // the jobs stay for 10 more minutes, so that a late enqueue finds their ids taken
			next = p.now + flowrules.MinRetention.Milliseconds()
		}
	}

	// Save even if nothing has changed: only a successful save proves that the decisions rest on the current
	// record. Then carry out the decisions in the queues. A save whose reply was lost may have been applied, and a
	// repeated save then reports a change. Only a scan would find the jobs that were not enqueued after it.
	if saved, err := p.save(ctx, p.Writes, p.copies, next); !saved {
		return Outcome{Again: err == nil, Hints: withScanHint(hints)}, err
	}
	p.remember()
	p.cancelOrphans(ctx, orphans)
	p.send(ctx)
	p.runner.report(p.failure)
	p.runner.setbacks.note(p, time.Now())
	return p.outcome(next), nil
}

// prepare does a page of the work that a retry requires before steps can start again. It takes the jobs of
// deferred undo steps out of their queues (undo.go). If it finds no such jobs, it resets the jobs of an outdated
// step (rerun.go). It returns the jobs of deferred steps that it has read, so that the pass can keep the
// payloads of any that have completed meanwhile.
//
// The scan is paused while an undo step is being withdrawn. prepare keeps the scan due, so that the failed jobs
// run again as soon as the withdrawal is over. If the withdrawal has made no progress, it plans the scan a
// second later instead, because a due scan would cause one pass after another.
func (p *pass) prepare(ctx context.Context) (jobs []flowrules.Job, err error) {
	if jobs, err = p.withdrawDeferred(ctx); err == nil && len(jobs) == 0 {
		err = p.prepareRerun(ctx)
	}
	if p.withdrawing && p.rerunWaits {
		p.Scan.At = p.now + retryEvery.Milliseconds()
	} else if p.withdrawing {
		p.Scan.At = p.now
	}
	return jobs, err
}

// outcome tells the dispatcher what is left after a pass that was saved. next is the time of the next planned
// pass. Two kinds of jobs become hints for a later pass: the hinted jobs that this pass did not reach, and the
// jobs that an enqueue found in their queue already, because those may have ended long ago. If a call has
// failed and no scan is planned soon, the hints also ask for a scan.
func (p *pass) outcome(next int64) Outcome {
	out := Outcome{Again: next <= p.now, Hints: p.existing, Large: p.Taken() > flowrules.PageJobs, Pause: p.pauseUntil(next)}
	for n, id := range p.hinted {
		if _, handled := p.decided[n]; !handled && !p.IsFinal() {
			out.Hints = append(out.Hints, id)
		}
	}
	if p.failure != nil && !p.ScansSoon() {
		out.Hints = withScanHint(out.Hints)
	}
	return out
}

// pauseUntil returns the time from the start of this pass until next, limited to between 0 and retryEvery.
func (p *pass) pauseUntil(next int64) time.Duration {
	return time.Duration(min(max(next-p.now, 0), retryEvery.Milliseconds())) * time.Millisecond
}

// decide asks the queues what has become of the given jobs, and lets package flowrules turn each answer into
// decisions: writes to the record, and jobs to enqueue, cancel or remove. It notes each handled job in
// p.decided.
//
// decide stops early once it has collected about 1 MiB of results and added payloads, or as many writes as
// hasFullSave allows, so that one save stays small. Later passes handle the remaining jobs. It returns the jobs
// that it has decided, with their payloads if they have ended.
func (p *pass) decide(ctx context.Context, jobs []flowrules.Job) (decided []flowrules.Job) {
	p.decided, p.unfinished = make(map[flowrules.Number]bool, len(jobs)), map[flowrules.Number]bool{}
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j flowrules.Job) bool {
		// A look would make a retried job run again, which must wait until the undo step has left its queue.
		// The scan that each retry requires comes back to the job. A recorded completion never changes.
		waitsForUndo := p.withdrawing && p.isRetried(&j) && !j.IsDeferred()
		needsNoLook := j.Completed || waitsForUndo
		if needsNoLook {
			p.decided[j.Number] = true
		}
		return needsNoLook
	})
	queues, split := p.byQueue(jobs)
	bytes := 0
	for _, name := range queues {
		if bytes >= store.MaxBatchBytes || p.hasFullSave() {
			break
		}
		var found []flowrules.Found
		asked := p.onQueue(ctx, name, func(ctx context.Context) (err error) {
			found, err = p.look(ctx, name, split[name])
			return err
		})
		found = found[:p.readPayloads(ctx, split[name], found)]
		for i, j := range split[name] {
			if !asked {
				p.decided[j.Number] = false
				continue
			}
			if i >= len(found) || p.hasFullSave() { // a look answers only for the first jobs if they are large
				break
			}
			p.decided[j.Number], p.unfinished[j.Number] = true, found[i].State == Open
			decided = append(decided, j)
			step := &p.Status.Steps[j.Number.Step()]
			bytesBefore, completedBefore := p.Bytes, step.Completed
			p.Decide(j, found[i], &p.Decisions)
			if step.Completed > completedBefore {
				p.noteCopy(name, &j, found[i])
			}
			bytes += len(found[i].Result) + p.Bytes - bytesBefore // p.Bytes grows by the payloads of added jobs
		}
	}
	return decided
}

// hasFullSave reports whether the pass has collected enough writes for one save. The last job can take the save
// past this limit, because a completion and all the jobs that it added must go into the same save.
func (p *pass) hasFullSave() bool { return len(p.Writes) >= jobdata.MaxAdded }

// onQueue makes a call to a queue through Runner.onQueue, and reports whether the call has succeeded. It keeps
// the first error in p.failure instead of returning it, so that the pass can go on with its other queues.
func (p *pass) onQueue(ctx context.Context, name string, call func(context.Context) error) bool {
	err := p.runner.onQueue(ctx, name, call)
	p.failure = cmp.Or(p.failure, err)
	return err == nil
}

// advance updates the flow's status in memory after decide. It records how far the pass has got with the unsent
// jobs and with the scan, drops the enqueues that must wait, plans the next scan, and starts the steps that are
// ready. A completed or cancelled flow cannot change any more, so advance leaves it alone.
func (p *pass) advance(ctx context.Context) {
	if p.IsFinal() {
		return
	}

	// Sent is a cursor, so it can move only over consecutive jobs. A job whose queue could not be asked counts as
	// sent too, and the scan then finds it missing.
	for _, n := range p.unsent {
		if _, handled := p.decided[n]; handled && p.Status.Steps[n.Step()].Sent == n.Index() {
			p.Status.Steps[n.Step()].Sent++
		}
	}

	// The next page of the scan begins at the first job that decide did not reach. If a queue could not be
	// asked, the scan goes on past its jobs, but does not count as complete.
	p.scanGoesOn = p.scanTo != 0
	for _, n := range slices.Backward(p.scanned) {
		if asked, handled := p.decided[n]; !handled {
			p.scanTo, p.scanGoesOn = n, true
		} else if !asked {
			p.Scan.Missed = true
		}
	}

	// Drop the enqueues for which a full Redis has no room, or that would overtake a missing job of an ordered step.
	wanted := len(p.Enqueue)
	p.admit()
	p.Enqueue = p.InOrder(p.Enqueue, [][]flowrules.Number{p.scanned, p.unsent}, func(n flowrules.Number) bool { return p.isStored(ctx, n) })
	if len(p.Enqueue) < wanted || p.needsEarlyScan() {
		p.ScanSoon(p.now)
	}

	// A change in a blocked group can affect jobs that this pass has not looked at, so another scan must follow.
	// A user's request counts as a change, because the scan for that request may revive or remove the dead job.
	if p.sawBlockedGroup {
		jobsChanged := len(p.Writes)+len(p.unsent)+len(p.hinted) > 0
		scansForRequest := p.Scan.Required && !p.Cancelling
		p.SawStop(jobsChanged || scansForRequest)
	}

	missed := p.Scan.Missed // EndScan clears the field
	if p.scans {
		delay := p.runner.pace(len(p.scanned) - len(p.Writes) - len(p.Enqueue) - len(p.Cancel))
		p.Scan.Next, p.Scan.At = p.scanTo, p.now+delay
		if !p.scanGoesOn {
			p.EndScan(p.now)
		}
	}
	p.PlanRescan(p.now, p.scans && !p.scanGoesOn, missed)
	for i := range p.Writes {
		p.Status.Steps[p.Writes[i].Number.Step()].ChangedAt = p.now
	}
	p.Advance(p.now)
}

// needsEarlyScan reports whether a scan must follow this pass within a second. That is not so for the usual pass,
// which records ends and enqueues new jobs, because a failure of that enqueue asks for a scan itself (see outcome).
func (p *pass) needsEarlyScan() bool {
	repairs := slices.ContainsFunc(p.Enqueue, func(j flowrules.Job) bool { return !slices.Contains(p.unsent, j.Number) })
	// On a full Redis only scans enqueue the rest. In a blocked group, only a scan finds that a new job cannot start.
	newJobsNeedScan := p.full || p.Stop.Groups || p.sawBlockedGroup || p.runner.ends.isRefused.Load()
	if newJobsNeedScan && len(p.Enqueue) > 0 {
		return true
	}
	return p.failure != nil || repairs || len(p.Cancel)+len(p.Remove) > 0
}

// send carries out the saved decisions: it enqueues, cancels and removes jobs in their queues. A failed call is
// not repeated here, because a scan follows, which finds the same jobs again.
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

// enqueue stores jobs in a queue. If Redis rejects them for lack of memory, enqueue tells the runner. Later
// passes then bypass the memory limit for the few jobs that admit lets through, so that the flow can still end
// (full.go).
func (p *pass) enqueue(ctx context.Context, r *record, queue string, age int64, jobs []flowrules.Job) error {
	script := store.EnqueueScript
	if p.full {
		script = store.ForcedEnqueueScript
	}
	own := &enqueuePart{record: r, jobs: jobs, age: age}
	send := func(parts []*enqueuePart) { p.sender.enqueue(ctx, script, queue, parts) }
	if p.mayShare(jobs) && !p.full && r.Bytes <= maxSharedBytes {
		share(&p.runner.calls, callKind{stage: enqueuing, queue: queue}, load{argsPerJob * len(jobs), r.Bytes}, own, send)
	} else {
		send([]*enqueuePart{own})
	}
	p.existing = append(p.existing, own.existing...)
	if errors.Is(own.err, jobdata.ErrFull) {
		p.runner.noteFull(queue)
	}
	return own.err
}

// delete does one part of the deletion of a flow: a flow whose retention is over, that a user has removed, or
// whose upload was never completed. A flow may have a million jobs, so the deletion takes several passes. The
// first pass hides the flow if it is still visible. Each later pass removes a page of jobs from the queues, and
// the pass that leaves no job deletes the record. Meanwhile, Progress.Sent counts the jobs of each step that are
// left.
//
// A pass that was caused only by a hint deletes nothing, because the jobs of a removed flow must stay in their
// queues until the planned time, so that a late enqueue finds their ids taken.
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
		next += p.runner.pace(removed)
		if !slices.ContainsFunc(p.Status.Steps, func(s flowrules.Progress) bool { return s.Sent > 0 }) {
			p.State = deleted
		}
	}
	saved, err := p.save(ctx, nil, nil, next)
	isDone := saved && p.State == deleted
	if err != nil || isDone {
		return Outcome{}, err
	}
	return Outcome{Again: !saved || next <= p.now, Pause: p.pauseUntil(next)}, nil
}

// removeJobs removes a page of a deleted flow's jobs from their queues, and returns the number of jobs on that
// page. It takes the last jobs of each step first, so that it can record its progress by lowering Progress.Sent.
// After an error the caller must not save the lowered counts.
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
			pipe := p.store.Pipeline()
			size, now := pipe.HLen(ctx, p.store.Keys.Of(name, "jobs")), pipe.Time(ctx)
			// Skip a queue without jobs: it may have been removed, and the script would leave a key behind in it.
			if _, err := pipe.Exec(ctx); err != nil || size.Val() == 0 {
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
