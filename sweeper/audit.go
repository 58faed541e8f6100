package sweeper

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// The audit is the sweeper's housekeeping. Without it, ended jobs would stay in Redis for ever, and a job that a
// lost write has left in no list would never run. It visits each queue every 10 s, and does three things there:
//
//   - It surveys the queue: it looks for jobs whose node no longer exists (deaths.go).
//   - It compares the number of stored jobs with the sizes of the lists, and repairs the queue if they differ.
//   - It trims the queue: it deletes the jobs whose retention is over, and the dead jobs above the limit.
//
// The audit works on at most 10 queues at a time and 5 queues a second, so that it keeps Redis busy only briefly.
// With 1,000 queues, each queue is therefore audited every 200 s.

const (
	auditEvery    = 10 * time.Second // the time between two audits of one queue
	unservedEvery = 30 * time.Second // the time between two searches for queues that no node serves
	auditAgain    = time.Second      // the time until a queue is audited again after an error
	auditTurn     = time.Second      // shortest time between two rounds of audits
	auditPace     = auditTurn / 5    // time per queue: a larger round is followed by a longer pause
	auditsAtOnce  = 10               // the most queues in one round of audits
	trimsAtOnce   = 5                // queues trimmed in one call; Redis serves nobody else meanwhile
	keysPerTrim   = 12_000           // an audit makes one trim per so many unique keys, so that all are checked in 10 minutes
	trimBatch     = 100              // jobs that one Trim can delete from a list
)

// auditTasks is the work that the audit has planned for one queue.
type auditTasks struct {
	surveyed bool      // the sessions that hold its jobs were checked since this sweeper was elected
	again    time.Time // when to check these sessions again; zero means with the next audit
	audit    time.Time // when to survey, repair and trim it next
	trim     bool      // there may be something to trim
	full     bool      // the last trim reached its limit, so more is left
	trims    int       // how many trims were made since the last audit
	cursor   sweepstore.TrimCursor
	output   outputTask
	moving   atomic.Bool // finishMoves is at work
}

// auditor is the state of the audit in one term, which is the time from one election of this sweeper until it loses
// the lock. Only the audit's goroutine changes it.
type auditor struct {
	*term
	queues   []string
	tasks    map[string]*auditTasks
	unserved []string             // the queues with waiting jobs that no node served at the last search
	served   time.Time            // when to search for such queues next
	absent   map[string]time.Time // the sessions that hold jobs but are not registered, and since when
}

// audit checks all queues in turn until ctx ends. Queues that are new to this
// term are surveyed at once, since the previous sweeper may not have finished
// its work there.
func (t *term) audit(ctx context.Context) {
	a := &auditor{term: t, tasks: map[string]*auditTasks{}, absent: map[string]time.Time{}}
	t.s.count.unserved.Store(0)
	var next time.Time // when the next round of audits may begin
	for t.isCurrent(ctx, auditing) {
		now := time.Now()
		a.setQueues(t.schedule.queues(), now)
		var audits []string
		if !now.Before(next) {
			audits = a.due(now)
			next = now.Add(max(auditTurn, time.Duration(len(audits))*auditPace))
		}
		a.survey(ctx, a.unsurveyed(now, audits))
		a.checkCounts(ctx, audits)
		a.countUnserved(ctx, now)
		moreJobs := a.trimAll(ctx)
		if moreOutput := a.trimOutput(ctx); !moreJobs && !moreOutput {
			pause(ctx, maxSleep, t.schedule.changed)
		}
	}
}

// setQueues adds new queues and forgets deleted ones.
func (a *auditor) setQueues(queues []string, now time.Time) {
	there := make(map[string]*auditTasks, len(queues))
	for _, q := range queues {
		if there[q] = a.tasks[q]; there[q] == nil {
			there[q] = &auditTasks{audit: now}
		}
	}
	a.queues, a.tasks = slices.Clone(queues), there
}

// due returns a limited number of queues whose audit is due, the earliest
// first, and plans their next audit.
func (a *auditor) due(now time.Time) []string {
	var due []string
	for _, q := range a.queues {
		if !a.tasks[q].audit.After(now) {
			due = append(due, q)
		}
	}
	slices.SortStableFunc(due, func(p, q string) int { return a.tasks[p].audit.Compare(a.tasks[q].audit) })
	due = due[:min(len(due), auditsAtOnce)]
	for _, q := range due {
		a.tasks[q].audit, a.tasks[q].trim, a.tasks[q].trims = now.Add(auditEvery), true, 0
	}
	return due
}

// unsurveyed returns the queues to survey now: the queues in audits, and those whose survey cannot wait for their
// next audit.
func (a *auditor) unsurveyed(now time.Time, audits []string) []string {
	queues := slices.Clone(audits)
	for _, q := range a.queues {
		c := a.tasks[q]
		soon := !c.surveyed || !c.again.IsZero() && !c.again.After(now)
		if soon && !slices.Contains(audits, q) {
			queues = append(queues, q)
		}
	}
	return queues
}

// checkCounts compares the number of stored jobs with the sizes of the lists, for several queues in one call. It
// repairs each queue in which the numbers differ, and finishes interrupted moves of jobs to other queues.
func (a *auditor) checkCounts(ctx context.Context, queues []string) {
	if len(queues) == 0 || !a.isCurrent(ctx, auditing) {
		return
	}
	var unsound []string
	for _, s := range a.s.store.CheckCounts(ctx, queues) {
		if s.HasTransfers {
			a.finishMoves(ctx, s.Queue)
		}
		switch {
		case s.Err != nil:
			a.s.recordIn(ctx, "audit", s.Queue, s.Err)
			a.scheduleAudit(s.Queue)
		case !s.Sound:
			unsound = append(unsound, s.Queue)
		default:
			a.s.failures.clear("audit", s.Queue)
		}
	}
	for _, q := range unsound {
		a.repair(ctx, q)
	}
}

// repair searches a queue for ids without a job and for jobs in no list, and repairs them. An incomplete script or
// a lost write can leave both.
func (a *auditor) repair(ctx context.Context, q string) {
	if !a.isCurrent(ctx, auditing) {
		return
	}
	err := a.callWithEpoch(ctx, "audit", q, func(epoch int64) error {
		r, err := a.s.store.Audit(ctx, q, epoch)
		if r.Orphans+r.Strays > 0 { // also before an error
			a.s.count.orphans.Add(int64(r.Orphans))
			a.s.count.strays.Add(int64(r.Strays))
			a.s.o.Log.Warn().Str("queue", q).Int("orphans", r.Orphans).Int("strays", r.Strays).
				Msgf("repaired queue %s: removed %d IDs that had no job, requeued %d jobs that were in no list", q, r.Orphans, r.Strays)
		}
		return err
	})
	if err != nil {
		a.scheduleAudit(q)
	}
}

// scheduleAudit repeats the audit of a queue soon after an error.
func (a *auditor) scheduleAudit(q string) { a.tasks[q].audit = time.Now().Add(auditAgain) }

// trimAll makes one trim in each queue that needs one, and reports whether more is left. Queues with little to trim
// share a call. A queue whose last trim reached its limit gets a call of its own, so that Redis can serve other
// clients in between.
func (a *auditor) trimAll(ctx context.Context) (more bool) {
	var few []string
	for _, q := range a.queues {
		switch c := a.tasks[q]; {
		case c.trim && c.full:
			a.trimBatch(ctx, q)
		case c.trim:
			few = append(few, q)
		}
	}
	for queues := range slices.Chunk(few, trimsAtOnce) {
		a.trimMany(ctx, queues)
	}
	return slices.ContainsFunc(a.queues, func(q string) bool { return a.tasks[q].trim })
}

func (a *auditor) trimMany(ctx context.Context, queues []string) {
	if !a.isCurrent(ctx, auditing) {
		return
	}
	var from []sweepstore.TrimCursor
	for _, q := range queues {
		from = append(from, a.tasks[q].cursor)
	}
	got, errs := a.s.store.TrimMany(ctx, queues, a.epoch.Load(), from)
	for i, q := range queues {
		switch _, fenced := errors.AsType[*store.FencedError](errs[i]); {
		case fenced:
			a.trimBatch(ctx, q) // this call makes a higher epoch first
		case errs[i] != nil:
			a.s.recordIn(ctx, "trim", q, errs[i])
			a.trimFailed(q)
		default:
			a.s.failures.clear("trim", q)
			a.trimmed(q, got[i])
		}
	}
}

func (a *auditor) trimBatch(ctx context.Context, q string) {
	if !a.isCurrent(ctx, auditing) {
		return
	}
	var got sweepstore.Trimmed
	err := a.callWithEpoch(ctx, "trim", q, func(epoch int64) (err error) {
		got, err = a.s.store.Trim(ctx, q, epoch, a.tasks[q].cursor)
		return err
	})
	if err != nil {
		a.trimFailed(q)
		return
	}
	a.trimmed(q, got)
}

// trimFailed stops trimming a queue until its next audit, and schedules that audit in a second.
func (a *auditor) trimFailed(q string) {
	a.tasks[q].trim = false
	a.scheduleAudit(q)
}

// trimmed counts and logs what a trim has deleted, and decides whether the queue needs another trim.
func (a *auditor) trimmed(q string, got sweepstore.Trimmed) {
	c := a.tasks[q]
	c.cursor = got.Next
	// A trim drops only a few dead jobs if they are large, so Excess counts too.
	c.full = max(got.Forgotten, got.Swept) >= trimBatch || got.Excess > 0
	c.trims++
	c.output.noteTrim(got.HasOutput)
	c.trim = c.full || c.trims*keysPerTrim < got.UniqueKeys
	a.s.count.forgotten.Add(int64(max(got.Forgotten-len(got.Dropped), 0)))
	a.s.count.dropped.Add(int64(len(got.Dropped)))
	if len(got.Dropped) == 0 {
		return
	}
	why := "it is above its limit, and they were dead for 7 days"
	if got.Young > 0 {
		why = "it is above ten times its limit, or Redis is short of memory"
	}
	a.s.o.Log.Info().Str("queue", q).Int("jobs", len(got.Dropped)).Int("young", got.Young).Strs("ids", got.Dropped).
		Msgf("dropped the %d oldest dead jobs of queue %s: %s", len(got.Dropped), q, why)
}

// countUnserved counts the waiting jobs in queues that no live node serves, and
// logs a warning once for each such queue. Nodes report only their own queues,
// so nothing else would reveal a misspelt name.
func (a *auditor) countUnserved(ctx context.Context, now time.Time) {
	if len(a.queues) == 0 || now.Before(a.served) || !a.isCurrent(ctx, auditing) {
		return
	}
	a.served = now.Add(unservedEvery)
	nodes, err := nodestore.Of(a.s.o.Space).Nodes(ctx)
	if err != nil {
		a.s.record(ctx, "look for unserved queues", err)
		return
	}
	served := nodestore.ServedBy(nodes)
	names := slices.DeleteFunc(slices.Clone(a.queues), served.Queue)
	var infos []queue.QueueInfo
	if len(names) > 0 {
		infos, err = a.s.store.Describe(ctx, names...)
	}
	a.s.record(ctx, "look for unserved queues", err)
	var jobs int64
	var waiting []string
	for _, q := range infos {
		if q.Waiting == 0 {
			continue
		}
		jobs, waiting = jobs+q.Waiting, append(waiting, q.Name)
		if !slices.Contains(a.unserved, q.Name) {
			a.s.o.Log.Warn().Str("queue", q.Name).Int64("jobs", q.Waiting).Msg("jobs wait in a queue that no node serves")
		}
	}
	a.unserved = waiting
	a.s.count.unserved.Store(jobs)
}
