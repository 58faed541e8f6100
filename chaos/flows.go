package chaos

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// In a scenario with flows, the run acts as the application that starts them, and as the operator who retries or
// cancels them. The package load plans the flows, and this file makes the calls and records each one in the
// history. At the end it reads the state of every flow, so that the judge can compare that state with the jobs that
// really ran.

// flowCallTimeout is how long a start, a retry or a cancel may take. It outlasts a failover.
const flowCallTimeout = 15 * time.Second

// flowOperator starts, retries and cancels the flows of a run. It repeats no call.
type flowOperator struct {
	name  string // the client's name in the history
	space *queue.Client
	calls *history.Writer
	n     atomic.Int64 // the number of the last call in the history
}

// operateFlows makes the planned calls until the run's duration is over. They go through the
// proxy of the producers.
func (r *run) operateFlows(ctx context.Context) error {
	plan := load.PlanFlows(r.plan.Seed, r.plan.Settings)
	if len(plan) == 0 {
		return nil
	}
	rdb, err := queue.Open(r.clientURL())
	if err != nil {
		return err
	}
	defer rdb.Close()
	o := &flowOperator{name: "flows"}
	if o.space, err = queue.New(rdb, queue.Options{Prefix: r.prefix}); err != nil {
		return err
	}
	defer o.space.Close()
	if o.calls, err = history.Append(filepath.Join(r.Dir, history.ClientFile)); err != nil {
		return err
	}
	defer o.calls.Close()
	planned, cancel := context.WithDeadline(ctx, r.begin.Add(r.plan.Settings.Duration))
	defer cancel()
	var all sync.WaitGroup
	errs := make([]error, len(plan))
	for i, f := range plan {
		if history.Sleep(planned, time.Until(r.begin.Add(f.At))) == nil {
			all.Go(func() { errs[i] = o.operate(ctx, planned, f) })
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// operate starts one flow, and then makes its planned retries and cancels. Before each of these calls it sleeps for
// the call's Pause, or waits until the flow has ended if Pause is 0. No retry or cancel begins after the context
// "planned" has ended.
func (o *flowOperator) operate(ctx, planned context.Context, f load.Flow) error {
	var flow *flows.Flow
	err := o.call(ctx, history.Op{Verb: history.StartFlow, ID: f.ID, Graph: &f.Graph}, func(ctx context.Context, name string) (err error) {
		flow, err = o.start(ctx, f, name)
		return err
	})
	for _, c := range f.Calls {
		if err != nil || flow == nil || c.Pause == 0 && flow.Wait(planned) != nil || history.Sleep(planned, c.Pause) != nil {
			break
		}
		act := flow.Retry
		if c.Verb == history.CancelFlow {
			act = flow.Cancel
		}
		err = o.call(ctx, history.Op{Verb: c.Verb, ID: f.ID, State: string(flow.State)}, func(ctx context.Context, _ string) error { return act(ctx) })
	}
	return err
}

// call runs do, and records its start and its end in the history. It returns an error only if the history could not
// be written.
func (o *flowOperator) call(ctx context.Context, op history.Op, do func(ctx context.Context, name string) error) error {
	op, err := o.invoke(op)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, flowCallTimeout)
	defer cancel()
	op.Graph = nil
	return o.calls.Write(load.Ended(op, op.ID, do(ctx, fmt.Sprintf("%s/%d", op.Client, op.N))))
}

// invoke numbers a call, and writes its first line.
func (o *flowOperator) invoke(op history.Op) (history.Op, error) {
	op.T, op.Phase, op.Client, op.N, op.By = history.Now(), history.Invoke, o.name, int(o.n.Add(1)), load.ByLibrary
	return op, o.calls.Write(op)
}

// start starts a flow. Each payload contains the name of the call, so that the judge can trace a job back to it.
func (o *flowOperator) start(ctx context.Context, f load.Flow, call string) (*flows.Flow, error) {
	d, err := flows.NewDraft(o.space, f.ID, 0)
	if err != nil {
		return nil, err
	}
	defer d.Abandon(ctx)
	for i, s := range f.Steps {
		added := slices.ContainsFunc(f.Steps, func(by history.FlowStep) bool { return slices.Contains(by.AddsTo, s.Name) })
		step := flows.Definition{Name: s.Name, Request: f.Requests[i], Batch: added || s.Jobs != 1, After: s.After, AddsTo: s.AddsTo, When: flows.When(s.When)}
		if s.Inputs {
			step.After, step.Inputs = nil, s.After
		}
		err = errors.Join(err, d.Step(ctx, step))
		for _, t := range f.Tasks[i] {
			t.Op = call
			err = errors.Join(err, d.Job(ctx, s.Name, t.Seal()))
		}
	}
	if err != nil {
		return nil, err
	}
	return d.Start(ctx)
}

// waitForFlows waits until no flow runs.
func (r *run) waitForFlows(ctx context.Context) {
	for r.plan.Settings.Work.Flows > 0 && history.Sleep(ctx, 100*time.Millisecond) == nil {
		if totals, err := flows.Survey(ctx, store.Of(r.space)); err == nil && totals.Flows[flows.Running] == 0 {
			return
		}
	}
}

// readFlows reads the flows of the run that exist, with all their jobs.
func (r *run) readFlows(ctx context.Context) (map[string]history.FlowFinal, error) {
	ids := slices.Clone(r.provokedFlows)
	for _, planned := range load.PlanFlows(r.plan.Seed, r.plan.Settings) {
		ids = append(ids, planned.ID)
	}
	all := map[string]history.FlowFinal{}
	for _, id := range ids {
		f, err := flows.Get(ctx, r.space, id)
		if errors.Is(err, queue.ErrNoJob) {
			continue
		} else if err != nil {
			return nil, err
		}
		final := history.FlowFinal{State: string(f.State), Finished: max(f.FinishedAt.UnixMicro(), 0), Steps: map[string]history.StepFinal{}}
		for _, s := range f.Steps {
			jobs, _, err := f.Jobs(ctx, s.Name, false, 0) // one page holds a step of a run
			if err != nil {
				return nil, err
			}
			step := history.StepFinal{State: string(s.State), Jobs: s.Jobs, Completed: s.Completed, Failed: s.Failed}
			for _, j := range jobs {
				step.List = append(step.List, history.JobFinal{ID: j.ID, State: string(j.State), Result: string(j.Result)})
			}
			final.Steps[s.Name] = step
		}
		all[f.ID] = final
	}
	return all, nil
}
