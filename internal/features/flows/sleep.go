package flows

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file lets a flow "sleep" while all its unfinished jobs are delayed. A running flow normally gets a scan
// (a check of all its unfinished jobs against their queues) at least once a minute, which is wasted work while
// no job can run.
//
// Example: the only running step has a job with a delay of 3 days. A scan finds that job delayed, so the next
// scan is planned for 12 hours later, which is the longest sleep. If an operator cancels the job meanwhile, its
// queue announces the end, and the resulting pass wakes the flow. Such an announcement can be lost, so the type
// watch also checks regularly that the job is still delayed.

const (
	watchPage  = 1000        // how many running flows the watch reads in each round of tidy
	watchEvery = time.Minute // the shortest time between the starts of two walks over all running flows
)

// planSleep decides whether the flow may sleep. It must run after advance, because it replaces the time of the
// next scan. jobs are the jobs of this pass.
//
// A pass that has any work, or that is not a plain page of the scan, wakes the flow and resets the count of
// delayed jobs. Otherwise planSleep adds the delayed jobs of this page to that count. If the count includes all
// unfinished jobs at the end of the scan, the flow sleeps.
func (p *pass) planSleep(ctx context.Context, jobs []flowrules.Job) {
	work := len(p.hinted) + len(p.unsent) + len(p.Writes) + len(p.Enqueue) + len(p.Cancel) + len(p.Remove)
	if work > 0 || !p.scans || p.State != Running || p.Cancelling || p.failure != nil {
		p.Wake(p.now)
		return
	}
	if p.Sleep.Asleep { // the sleep is over, so this scan counts the delayed jobs from zero
		p.Sleep = flowrules.Sleep{}
	}
	// Keep the unfinished jobs that the pass has found in their queues. Leave out the jobs that a later page of the
	// scan covers again, because they would be counted twice.
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j flowrules.Job) bool {
		return !p.decided[j.Number] || p.StateOf(&j) != Open || p.isOnLaterPage(j.Number)
	})
	// Most flows have no delayed jobs, and one job is enough to show that. So ask about the first job alone.
	if len(jobs) > 0 && p.countDelayed(ctx, jobs[:1]) {
		p.countDelayed(ctx, jobs[1:])
	}
	if !p.scanGoesOn {
		p.TrySleep(p.now)
	}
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
		for i, due := range times {
			// The queue may be on another Redis, so convert the due time from its clock to the clock of the flows.
			if !p.SawDelayed(&split[name][i], p.now+due-p.ages[name], p.now) {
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

// watch walks over the running flows, and wakes each sleeping flow that has a watched job which is not delayed
// any more. That makes up for an end whose announcement was lost. A sleeping flow names one watched job for each
// step, which is enough because a step cannot end while one of its jobs is delayed. The watch costs much less
// than scans, because it only reads, and many flows share each call.
type watch struct {
	*Runner
	after float64   // the score in the key "running" of the last flow that was checked; 0 between two walks
	began time.Time // when the latest walk began
}

// step checks the next page of running flows. For each watched job that is not delayed any more, it adds a hint
// (the job's id, for a pass to check), so that the job's flow gets a pass and wakes. A new walk begins at most
// once a minute.
func (w *watch) step(ctx context.Context) error {
	if w.after == 0 {
		if time.Since(w.began) < watchEvery {
			return nil
		}
		w.began = time.Now()
	}
	byQueue, failure := w.nextJobs(ctx)
	for queue, ids := range byQueue {
		times, err := w.dueTimes(ctx, queue, ids)
		failure = cmp.Or(failure, err)
		for i := 0; err == nil && i < len(ids); i++ {
			if uid, _, _ := store.FlowOfJob(ids[i]); times[i] == 0 {
				w.ends.add(uid, ids[i])
			}
		}
	}
	return failure
}

// nextJobs reads the next page of running flows, and returns the ids of the jobs that the sleeping flows among
// them watch, by queue. It advances w.after, and resets it to 0 after the last page.
func (w *watch) nextJobs(ctx context.Context) (map[string][]string, error) {
	page, err := w.store.Redis.ZRangeByScoreWithScores(ctx, w.store.Keys.Flow("", "running"), &redis.ZRangeBy{
		Min: "(" + strconv.FormatInt(int64(w.after), 10), Max: "+inf", Count: watchPage,
	}).Result()
	if err != nil {
		return nil, store.WrapError("watch sleeping flows", err)
	}
	w.after = 0
	if len(page) == watchPage {
		w.after = page[watchPage-1].Score
	}
	pipe, texts := w.store.Pipeline(), make([]*redis.StringCmd, len(page))
	for i, z := range page {
		texts[i] = pipe.HGet(ctx, w.store.Keys.Flow(z.Member.(string), "record"), "status")
	}
	err = store.PipelineError(pipe.Exec(ctx))
	byQueue := map[string][]string{}
	for i, text := range texts {
		var status struct{ Sleep flowrules.Sleep }
		// The search for the field saves parsing the status of each flow that is awake.
		if strings.Contains(text.Val(), `"asleep":`) && json.Unmarshal([]byte(text.Val()), &status) == nil {
			for _, j := range status.Sleep.Watched {
				byQueue[j.Queue] = append(byQueue[j.Queue], store.FlowJobPrefix+page[i].Member.(string)+":"+j.Name)
			}
		}
	}
	return byQueue, store.WrapError("watch sleeping flows", err)
}
