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

const (
	watchPage  = 1000        // running flows in each round of tidy
	watchEvery = time.Minute // a flow is not checked more often
)

// planSleep follows advance. Any change wakes a flow, and a whole scan without one may let it sleep.
func (p *pass) planSleep(ctx context.Context, jobs []flowrules.Job) {
	work := len(p.hinted) + len(p.unsent) + len(p.Writes) + len(p.Enqueue) + len(p.Cancel) + len(p.Remove)
	if work > 0 || !p.scans || p.State != Running || p.Cancelling || p.failure != nil {
		p.Wake(p.now)
		return
	}
	if p.Sleep.Asleep { // this scan counts anew
		p.Sleep = flowrules.Sleep{}
	}
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j flowrules.Job) bool {
		return !p.decided[j.Number] || p.StateOf(&j) != Open || p.scanGoesOn && j.Number >= p.scanTo
	})
	if len(jobs) > 0 && p.countDelayed(ctx, jobs[:1]) { // most flows have no delay, and one job shows that
		p.countDelayed(ctx, jobs[1:])
	}
	if !p.scanGoesOn {
		p.TrySleep(p.now)
	}
}

// countDelayed reports whether all jobs are delayed for long.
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
			if !p.SawDelayed(&split[name][i], p.now+due-p.ages[name], p.now) {
				return false
			}
		}
	}
	return true
}

// dueTimes returns when jobs are due by the clock of their queue, and 0 for those that are not delayed.
func (r *Runner) dueTimes(ctx context.Context, queue string, ids []string) (times []int64, err error) {
	err = r.onQueue(ctx, queue, func(ctx context.Context) error {
		pipe, scores, key := r.store.Redis.Pipeline(), make([]*redis.FloatCmd, len(ids)), r.store.Keys.Of(queue, "delayed")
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

// watch walks over the running flows, and wakes the sleeping ones whose watched jobs are not delayed
// any more. That makes up for an end that was not announced. It only reads, and many flows share a call.
type watch struct {
	*Runner
	after float64   // the order of the last flow; 0 between two walks
	began time.Time // the walk
}

// step checks the next page of flows.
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

// nextJobs returns the ids of the watched jobs on the next page, by queue.
func (w *watch) nextJobs(ctx context.Context) (map[string][]string, error) {
	page, err := w.store.Redis.ZRangeByScoreWithScores(ctx, w.store.Keys.Flow("", "running"), &redis.ZRangeBy{
		Min: "(" + strconv.FormatInt(int64(w.after), 10), Max: "+inf", Count: watchPage,
	}).Result()
	if err != nil {
		return nil, store.WrapError("watch sleeping flows", err)
	}
	if w.after = 0; len(page) == watchPage {
		w.after = page[watchPage-1].Score
	}
	pipe, texts := w.store.Redis.Pipeline(), make([]*redis.StringCmd, len(page))
	for i, z := range page {
		texts[i] = pipe.HGet(ctx, w.store.Keys.Flow(z.Member.(string), "record"), "status")
	}
	err = store.PipelineError(pipe.Exec(ctx))
	byQueue := map[string][]string{}
	for i, text := range texts {
		var status struct{ Sleep flowrules.Sleep }
		if strings.Contains(text.Val(), `"asleep":`) && json.Unmarshal([]byte(text.Val()), &status) == nil {
			for _, j := range status.Sleep.Watched {
				byQueue[j.Queue] = append(byQueue[j.Queue], store.FlowJobPrefix+page[i].Member.(string)+":"+j.Name)
			}
		}
	}
	return byQueue, store.WrapError("watch sleeping flows", err)
}
