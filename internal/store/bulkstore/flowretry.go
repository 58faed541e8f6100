package bulkstore

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file has what a retry of dead jobs does for their flows. internal/rules/flowrules/undo.go has the rule.

// ErrFlowRefuses is an ErrWrongState for the retry of a job that its flow does not allow.
var ErrFlowRefuses = fmt.Errorf("%w", jobdata.ErrWrongState)

// LoadFlow reads the values of flowrules.Fields into f. It returns false if they are damaged.
func LoadFlow(f *flowrules.Flow, values store.Reply) bool {
	return f.Load(func(field string) string { return values.Str(slices.Index(flowrules.Fields, field)) })
}

// FlowJobs has the flows of some jobs, by uid.
type FlowJobs map[string]*jobsFlow

type jobsFlow struct {
	flowrules.Flow
	levels []int
	routes []flowrules.Route
}

// FlowsOfJobs reads the flows of jobs. It sends no command if none of the jobs belongs to a flow.
func (c Store) FlowsOfJobs(ctx context.Context, ids []string) (FlowJobs, error) {
	pipe, records := c.Pipeline(), map[string]*redis.SliceCmd{}
	for _, id := range ids {
		if uid, _, ok := jobdata.FlowOfJob(id); ok && records[uid] == nil {
			records[uid] = pipe.HMGet(ctx, c.Keys.Flow(uid, "record"), flowrules.Fields...)
		}
	}
	if len(records) == 0 {
		return nil, nil
	}
	if err := c.RepeatPipeline(ctx, pipe); err != nil {
		return nil, store.NotSent(err)
	}
	all := FlowJobs{}
	for uid, record := range records {
		f := &jobsFlow{Flow: flowrules.Flow{UID: uid}}
		if LoadFlow(&f.Flow, record.Val()) { // a damaged flow does not keep its jobs dead
			f.levels, f.routes = f.Levels(), f.Routes()
		}
		all[uid] = f
	}
	return all, nil
}

// stepOfJob returns the uid of a job's flow, and the place of its step.
func stepOfJob(id string) (uid string, step int, ok bool) {
	uid, name, ok := jobdata.FlowOfJob(id)
	text, _, _ := strings.Cut(name, ":")
	step, err := strconv.Atoi(text)
	return uid, step, ok && err == nil && step >= 0
}

// find returns the flow and the step of a job, or nil.
func (all FlowJobs) find(id string) (*jobsFlow, int) {
	if uid, step, ok := stepOfJob(id); ok && all[uid] != nil && step < len(all[uid].routes) {
		return all[uid], step
	}
	return nil, 0
}

// Level returns how many steps with "when: failed" lead to the job's step: see flowrules.Plan.Levels. It is 0
// for a job that belongs to no flow.
func (all FlowJobs) Level(id string) int {
	if f, step := all.find(id); f != nil {
		return f.levels[step]
	}
	return 0
}

// HandOver is called before a retry revives dead jobs of a queue. It passes to their flows those jobs that
// only the flow can retry. All jobs must have the same FlowJobs.Level.
//
// The map has an entry, by id, for each job that the caller must not revive. The entry is nil if the flow
// takes care of the job. Otherwise it is ErrNoJob or an ErrFlowRefuses. HandOver records the flows that it
// changes in resumed.
func (c Store) HandOver(ctx context.Context, queue string, ids []string, resumed *ResumedFlows) (map[string]error, error) {
	all, err := c.FlowsOfJobs(ctx, ids)
	if err != nil || all == nil {
		return nil, err
	}
	results := map[string]error{}
	var uids []string
	taken := map[string][]string{} // by uid
	for _, id := range ids {
		uid, step, ok := stepOfJob(id)
		f := all[uid]
		switch {
		case !ok:
		case f.State == flowrules.Removed:
			results[id] = fmt.Errorf("%w: its flow %s was removed", ErrFlowRefuses, f.ID)
		case f.Cancelling:
			results[id] = fmt.Errorf("%w: its flow %s was cancelled", ErrFlowRefuses, f.ID)
		case resumed.WasRetried(f.UID):
			results[id] = nil
		case step < len(f.routes) && f.routes[step] != flowrules.Revive:
			if taken[f.UID] == nil {
				uids = append(uids, f.UID)
			}
			taken[f.UID] = append(taken[f.UID], id)
		}
	}
	for _, uid := range uids {
		if err := c.handTo(ctx, all, queue, taken[uid], results, resumed); err != nil {
			return nil, err
		}
	}
	return results, nil
}

// handTo gives jobs to their flow, which is the same for all, and adds their results.
func (c Store) handTo(ctx context.Context, all FlowJobs, queue string, ids []string, results map[string]error, resumed *ResumedFlows) error {
	pipe := c.Pipeline()
	var dead, cancelled []*redis.FloatCmd
	for _, id := range ids {
		dead = append(dead, pipe.ZScore(ctx, c.Keys.Of(queue, "dead"), id))
		cancelled = append(cancelled, pipe.ZScore(ctx, c.Keys.Of(queue, "cancelled"), id))
	}
	if err := c.RepeatPipeline(ctx, pipe); err != nil {
		return store.NotSent(err)
	}
	f, _ := all.find(ids[0])
	var items []any
	var retries bool
	var undo int64 // how many of the jobs wait for their work
	for i, id := range ids {
		_, step := all.find(id)
		deferred := f.Status.Steps[step].Deferred
		if dead[i].Err() != nil && (!deferred || cancelled[i].Err() != nil) {
			results[id] = jobdata.ErrNoJob
			continue
		}
		results[id] = nil
		retries = retries || f.routes[step] == flowrules.RetryFlow
		if f.routes[step] == flowrules.DeferStep {
			undo++
		}
		if item := flowrules.DeferredItem(step); !deferred && !slices.Contains(items, any(item)) {
			items = append(items, item)
		}
	}
	var refusal, err error
	if retries {
		refusal, err = c.retryFlow(ctx, &f.Flow, resumed)
	} else if len(items) > 0 {
		refusal, err = c.deferSteps(ctx, &f.Flow, undo, items, resumed)
	} else {
		resumed.countDeferred(undo)
	}
	for _, id := range ids {
		if results[id] == nil {
			results[id] = refusal
		}
	}
	return err
}

// deferSteps asks the sweeper to defer some steps with so many dead jobs.
func (c Store) deferSteps(ctx context.Context, f *flowrules.Flow, jobs int64, items []any, resumed *ResumedFlows) (refusal, err error) {
	resumed.note(f.UID, false)
	if refusal, err = c.markFlow(ctx, f, "check", items...); refusal == nil && err == nil {
		resumed.countDeferred(jobs)
	}
	return refusal, err
}

func (c Store) retryFlow(ctx context.Context, f *flowrules.Flow, resumed *ResumedFlows) (refusal, err error) {
	if refusal, err = c.markFlow(ctx, f, "retry"); refusal == nil && err == nil {
		resumed.note(f.UID, true)
	}
	return refusal, err
}

// anySteps lets flowmark.lua accept a retry however many steps have started.
const anySteps = ""

// markFlow calls flowmark.lua. A flow that is gone or has completed needs no undo, so that is no refusal.
func (c Store) markFlow(ctx context.Context, f *flowrules.Flow, act string, items ...any) (refusal, err error) {
	reply, err := c.RequestOnFlow(ctx, store.FlowMarkScript, f.UID, append([]any{act, rand.Text(), anySteps}, items...)...)
	if state := reply.Str(2); reply.Status() == "WRONG" && state != string(flowrules.Completed) {
		return fmt.Errorf("%w: its flow %s was cancelled", ErrFlowRefuses, f.ID), nil
	}
	return nil, err
}

// RequestOnFlow runs a client's script on the keys of a flow. It puts a recent Redis time and uid before
// args. By that time the script refuses a command that is more than 5 minutes old. If the result of a call is
// unknown, RequestOnFlow repeats it for as long as an enqueue would.
func (c Store) RequestOnFlow(ctx context.Context, script *store.Script, uid string, args ...any) (store.Reply, error) {
	age, err := store.RepeatRead(ctx, c.Store, func() (int64, error) { return c.ServerTime(ctx, store.FlowsName) })
	if err != nil {
		return nil, store.NotSent(err)
	}
	args = append([]any{age, uid}, args...)
	var reply store.Reply
	err = c.Repeat(ctx, func() (err error) {
		reply, err = c.RunOnFlow(ctx, script, uid, args...)
		return err
	})
	if reply.Status() == "OLD" {
		return nil, fmt.Errorf("%w: the command was more than 5 min old when Redis got it", jobdata.ErrUnknown)
	}
	return reply, err
}

// ResumeFlows makes the flows of revived jobs run again. It ignores errors: the sweeper also
// notices these jobs by itself, when their queue announces their ends.
func (c Store) ResumeFlows(ctx context.Context, ids []string, resumed *ResumedFlows) {
	var uids []string
	items := map[string][]any{}
	for _, id := range ids {
		uid, step, ok := stepOfJob(id)
		if !ok || slices.Contains(items[uid], any(flowrules.RevivedItem(step))) {
			continue
		}
		if items[uid] == nil {
			uids = append(uids, uid)
		}
		items[uid] = append(items[uid], flowrules.RevivedItem(step))
	}
	for _, uid := range uids {
		resumed.note(uid, false)
		age, err := c.ServerTime(ctx, store.FlowsName)
		if err == nil {
			_, err = c.RunOnFlow(ctx, store.FlowMarkScript, uid, append([]any{age, uid, "check", rand.Text(), anySteps}, items[uid]...)...)
		}
		if err != nil {
			return
		}
	}
}
