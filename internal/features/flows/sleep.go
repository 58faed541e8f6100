package flows

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file lets a flow "sleep" while it only waits for its jobs. A running flow that is awake gets a scan (a check
// of all its unfinished jobs against their queues) at least once a minute, which is wasted work while nothing
// happens.
//
// Example: a pass enqueues the only job of a step, and plans the next scan for 12 hours later. When the job ends,
// its queue announces the end, and the flow gets its next pass. Such an announcement can be lost, so the watch
// (watch.go) also checks every minute that the job is still unfinished.

// planSleep decides whether the flow may sleep. It must run after advance and takeStarted, because it replaces the
// time of the next scan. jobs are the jobs of this pass.
//
// Some steps need scans while their jobs wait for a worker, such as an ordered step with several unfinished jobs. A
// flow with such a step can still sleep while all its jobs are delayed. To find that out, a pass that only checks a
// page of the scan adds its delayed jobs to a count, and any other pass resets that count.
func (p *pass) planSleep(ctx context.Context, jobs []flowrules.Job) {
	p.chooseWatched(jobs)
	if p.full || p.failure != nil || p.runner.ends.isRefused.Load() {
		p.Wake(p.now)
		return
	}
	if p.TrySleep(p.now) {
		return
	}
	work := len(p.hinted) + len(p.unsent) + len(p.Writes) + len(p.Enqueue) + len(p.Cancel) + len(p.Remove)
	if work > 0 || !p.scans || p.State != Running || p.Cancelling {
		p.Wake(p.now)
		return
	}
	// Most flows have no delayed jobs, and one job is enough to show that. So ask about the first job alone.
	jobs = p.unfinishedOnPage(jobs)
	if len(jobs) > 0 && p.countDelayed(ctx, jobs[:1]) {
		p.countDelayed(ctx, jobs[1:])
	}
	if !p.scanGoesOn {
		p.TrySleepUntilDue(p.now)
	}
}

// chooseWatched keeps the last unfinished job of each step as its watched job, as far as this pass knows the jobs.
func (p *pass) chooseWatched(jobs []flowrules.Job) {
	if p.State != Running {
		p.Sleep.Watched = nil
		return
	}
	for _, j := range slices.Concat(p.unfinishedOnPage(jobs), p.Enqueue) {
		p.Watch(&j)
	}
	p.Unwatch(p.Writes)
}

// unfinishedOnPage returns the jobs of this page of the scan that the pass has found unfinished in their queues. It
// leaves out the jobs that a later page covers again, because they would be counted twice.
func (p *pass) unfinishedOnPage(jobs []flowrules.Job) []flowrules.Job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j flowrules.Job) bool {
		_, isScanned := slices.BinarySearch(p.scanned, j.Number)
		return !isScanned || !p.unfinished[j.Number] || p.StateOf(&j) != Open || p.isOnLaterPage(j.Number)
	})
}

// countDelayed asks the queues when the given jobs are due, and counts each job that is delayed for long enough
// to be worth a sleep. It returns false at the first job that is not, or at an error, because the flow then
// cannot sleep after this scan anyway.
func (p *pass) countDelayed(ctx context.Context, jobs []flowrules.Job) bool {
	queues, split := p.byQueue(jobs)
	for _, name := range queues {
		ids := make([]string, len(split[name]))
		for i := range ids {
			ids[i] = p.jobID(&split[name][i])
		}
		times, err := p.runner.dueTimes(ctx, name, ids)
		if err != nil {
			return false
		}
		for _, due := range times {
			// The queue may be on another Redis, so convert the due time from its clock to the clock of the flows.
			if !p.SawDelayed(p.now+due-p.ages[name], p.now) {
				return false
			}
		}
	}
	return true
}

// dueTimes returns the time in ms at which each job is due, by the clock of its queue. The time is 0 for a job
// that is not delayed.
func (r *Runner) dueTimes(ctx context.Context, queue string, ids []string) (times []int64, err error) {
	err = r.onQueue(ctx, queue, func(ctx context.Context) error {
		pipe, scores, key := r.store.Pipeline(), make([]*redis.FloatCmd, len(ids)), r.store.Keys.Of(queue, "delayed")
		for i, id := range ids {
			scores[i] = pipe.ZScore(ctx, key, id)
		}
		err := store.PipelineError(pipe.Exec(ctx))
		for _, score := range scores {
			times = append(times, int64(score.Val()))
		}
		return store.Wrap("look at the jobs of a flow", queue, "", err)
	})
	return times, err
}
