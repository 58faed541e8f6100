package flows

import (
	"cmp"
	"context"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A flow can have a million jobs, so a pass (one unit of the sweeper's work on a flow: see pass.go) handles only
// some of them. This file chooses these jobs, and reads them from the flow's record. They are new jobs that must be
// enqueued, "hinted" jobs whose end a queue has announced, and a page of the "scan", which is the periodic check of
// all unfinished jobs. The pass then makes a "look": it asks the queues what has become of the jobs.
//
// Example: a batch of 2,000 jobs with 10 KB each waits for workers. A page of its scan reads the names of 500 jobs
// without their payloads, because a look needs only ids. If the look finds 3 jobs missing, the pass reads these 3
// payloads to enqueue the jobs again.

// choose returns the jobs that this pass handles, in this order: a page of the jobs that no pass has taken yet, a
// page of the scan, and the hinted jobs. It also sets p.unsent, p.scans and p.scanned. The result "current" is
// false after an error, or if the record has changed since the pass read it.
//
// A scan that is due waits while there is a full page of new jobs. It also waits while the jobs of an undo step are
// being taken out of their queue (undo.go). After a retry it is the scan that runs the failed jobs again, and these
// must not run at the same time as their undo.
func (p *pass) choose(ctx context.Context) (jobs []flowrules.Job, current bool, err error) {
	p.unsent = p.Unsent()
	if p.full {
		p.unsent = p.unsent[:min(len(p.unsent), p.RoomForNew())]
	}
	var scanned []flowrules.Job
	p.scans = p.now >= p.Scan.At && len(p.unsent) < flowrules.PageJobs && !p.withdrawing
	if p.scans {
		if scanned, current, err = p.scan(ctx); !current {
			return nil, false, err
		}
	}
	var hinted []flowrules.Number
	for n := range p.hinted {
		if n.Step() >= len(p.Status.Steps) || n.Index() >= p.Status.Steps[n.Step()].Sent {
			delete(p.hinted, n) // the record does not count this job as sent, so it is handled as an unsent job
		} else if !p.bare[n] {
			hinted = append(hinted, n)
		}
	}
	slices.Sort(hinted)
	jobs, current, err = p.jobsOf(ctx, slices.Concat(p.unsent, hinted))
	return slices.Insert(jobs, min(len(jobs), len(p.unsent)), scanned...), current, err
}

// scan returns the next page of the scan without payloads, and sets p.scanTo to the start of the page after it. The
// page contains up to PageJobs jobs that an earlier pass has taken and that have not completed, including failed
// jobs. scan asks Redis for one job more than a page, to learn whether another page follows and where it begins.
func (p *pass) scan(ctx context.Context) (jobs []flowrules.Job, current bool, err error) {
	if p.Scan.Next == 0 { // a new scan counts the delayed jobs and chooses the watched jobs anew
		p.Sleep = flowrules.Sleep{}
	}
	spans, last := p.ToScan()
	pipe, pages := p.store.Pipeline(), make([]*redis.ZSliceCmd, len(spans))
	for i, s := range spans {
		pages[i] = pipe.ZRangeByScoreWithScores(ctx, p.store.Keys.Flow(p.UID, "open"), &redis.ZRangeBy{Min: s.From.String(), Max: "(" + s.To.String(), Count: flowrules.PageJobs + 1})
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, false, store.WrapError("read flow", err)
	}
	for _, page := range pages {
		for _, z := range page.Val() {
			jobs = append(jobs, openJob(z))
		}
	}
	if len(jobs) > flowrules.PageJobs {
		jobs, p.scanTo = jobs[:flowrules.PageJobs], jobs[flowrules.PageJobs].Number
	} else if !last {
		p.scanTo = spans[len(spans)-1].To
	}
	p.bare = make(map[flowrules.Number]bool, len(jobs))
	for _, j := range jobs {
		p.scanned = append(p.scanned, j.Number)
		p.bare[j.Number] = true
	}
	current, err = p.readErrors(ctx, jobs)
	return jobs, current, err
}

// openJob returns the job for a member of the key "open", without its payload and its error.
func openJob(z redis.Z) flowrules.Job {
	j := flowrules.Job{Number: flowrules.Number(z.Score)}
	if member := z.Member.(string); member != j.Number.String() { // the job's id ends in a hash
		j.Hash = member
	}
	return j
}

// readErrors adds their errors to some jobs. It then reads the revision, and reports whether the record is still the
// one that the pass has read.
func (p *pass) readErrors(ctx context.Context, jobs []flowrules.Job) (current bool, err error) {
	if len(jobs) == 0 {
		return true, nil
	}
	fields := make([]string, len(jobs))
	for i := range jobs {
		fields[i] = jobs[i].Number.String()
	}
	pipe := p.store.Pipeline()
	failures := pipe.HMGet(ctx, p.store.Keys.Flow(p.UID, "errors"), fields...)
	revision := pipe.HGet(ctx, p.store.Keys.Flow(p.UID, "record"), "revision")
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return false, store.WrapError("read flow", err)
	}
	for i := range jobs {
		jobs[i].Round, jobs[i].Error = parseFailure(store.Reply(failures.Val()).Str(i))
	}
	return revision.Val() == p.Revision, nil
}

// readPayloads adds their payloads to the scanned jobs that need them after a look. A missing job needs its payload
// to be enqueued. A job that has completed or was skipped needs it if its step keeps payloads for a rerun.
//
// The slice "found" contains the look's answers for the first jobs. readPayloads returns how many of these jobs can
// be decided, which is fewer if their payloads exceed 1 MiB, the read fails, or the record has changed.
func (p *pass) readPayloads(ctx context.Context, jobs []flowrules.Job, found []flowrules.Found) int {
	var places []int
	var numbers []flowrules.Number
	for i := range found {
		j := &jobs[i]
		mustEnqueue := found[i].State == "" && p.StateOf(j) != Failed
		if p.bare[j.Number] && (mustEnqueue || found[i].State == Completed || j.Skipped()) {
			places, numbers = append(places, i), append(numbers, j.Number)
		}
	}
	whole, current, err := p.jobsOf(ctx, numbers)
	p.failure = cmp.Or(p.failure, err)
	for k, i := range places {
		if !current || k == len(whole) {
			return i
		}
		jobs[i].Data = whole[k].Data
	}
	return len(found)
}
