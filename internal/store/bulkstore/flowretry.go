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

// A dead job that belongs to a flow cannot always simply go back into its queue. Its flow may have been cancelled.
// Or the job belongs to an undo step, which runs only after earlier steps have failed ("when: failed"), and must
// wait while those steps are being retried. So before a retry revives dead jobs, which means that it puts them back
// into their queue, HandOver passes some of them to their flows instead. Afterwards, ResumeFlows tells the flows
// which jobs run again. internal/rules/flowrules/undo.go contains the rule that chooses the way for each job.

// ErrFlowRefuses means that a job cannot be retried, because its flow was cancelled or removed. It is a
// jobdata.ErrWrongState.
var ErrFlowRefuses = fmt.Errorf("%w", jobdata.ErrWrongState)

// LoadFlow reads the values of flowrules.Fields into f. It returns false if they are damaged.
func LoadFlow(f *flowrules.Flow, values store.Reply) bool {
	return f.Load(func(field string) string { return values.Str(slices.Index(flowrules.Fields, field)) })
}

// FlowJobs contains the flows to which some jobs belong, by the uid of the flow.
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
		if LoadFlow(&f.Flow, record.Val()) { // the jobs of a damaged flow get no route, so they are revived as usual
			f.levels, f.routes = f.Levels(), f.Routes()
		}
		all[uid] = f
	}
	return all, nil
}

// stepOfJob returns the uid of a job's flow and the index of its step, which are both part of the job's id.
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

// handTo passes jobs, which all belong to the same flow, to that flow, and adds an entry for each job to results.
// It asks for a retry of the whole flow if one of the jobs needs that, and otherwise asks the flow to defer their
// steps.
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
	var undo int64 // how many of the jobs must wait for the steps that they undo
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

// deferSteps asks the sweeper to defer undo steps until the steps that they undo have ended. items names the undo
// steps, and jobs is the number of their dead jobs.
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

// anySteps is the argument that makes flowmark.lua accept a retry no matter how many steps have started.
const anySteps = ""

// markFlow stores a request for the sweeper in a flow, with flowmark.lua. It returns a refusal if the flow was
// cancelled. A flow that is gone or has completed causes no refusal, because it has nothing left to undo.
func (c Store) markFlow(ctx context.Context, f *flowrules.Flow, act string, items ...any) (refusal, err error) {
	reply, err := c.RequestOnFlow(ctx, store.FlowMarkScript, f.UID, append([]any{act, rand.Text(), anySteps}, items...)...)
	if state := reply.Str(2); reply.Status() == "WRONG" && state != string(flowrules.Completed) {
		return fmt.Errorf("%w: its flow %s was cancelled", ErrFlowRefuses, f.ID), nil
	}
	return nil, err
}

// RequestOnFlow runs a script on the keys of a flow, on behalf of a client. It puts a recent time of Redis and uid
// before args. The script uses that time to refuse a command that is more than 5 minutes old. If the outcome of a
// call is unknown, RequestOnFlow repeats the call for as long as an enqueue would be repeated.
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
