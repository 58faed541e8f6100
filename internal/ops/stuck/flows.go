package stuck

import (
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator who looks at a running flow wants to know what each step is waiting for. A step waits for whatever
// its unfinished jobs wait for. A step can have very many jobs, so only its first five unfinished jobs are judged.

// jobsOfStep is how many open jobs of a step are judged.
const jobsOfStep = 5

// Steps returns what the running steps wait for, by flow and step name. Among the judged jobs of a step, it prefers
// a stuck job, and then the job that has waited longest. It leaves out the steps whose queue cannot be read.
func Steps(ctx context.Context, st *store.Store, served Served, all []*flows.Flow) (map[*flows.Flow]map[string]Wait, error) {
	open, err := flows.FirstOpen(ctx, st, all, jobsOfStep)
	if err != nil {
		return nil, err
	}
	byQueue, steps := map[string][]flows.OpenJob{}, map[*flows.Flow]map[string]Wait{}
	for _, j := range open {
		name := j.Flow.Steps[j.Step].Queue
		byQueue[name], steps[j.Flow] = append(byQueue[name], j), map[string]Wait{}
	}
	for name, jobs := range byQueue {
		waits, err := Explain(ctx, st, served, name, view.Map(jobs, func(j flows.OpenJob) string { return j.ID })...)
		if err != nil && !isUnreadable(st, err) {
			return nil, err
		}
		for i, w := range waits {
			f, step := jobs[i].Flow, jobs[i].Flow.Steps[jobs[i].Step]
			if w.Cause == "" {
				w = forSweeper(w, f)
			}
			if old, ok := steps[f][step.Name]; !ok || w.Stuck && !old.Stuck || w.Stuck == old.Stuck && w.Since.Before(old.Since) {
				steps[f][step.Name] = w
			}
		}
	}
	return steps, nil
}

func isUnreadable(st *store.Store, err error) bool {
	return errors.Is(err, queue.ErrWrongType) || errors.Is(err, queue.ErrRefused) || st.IsMasterAway(err)
}

// forSweeper completes the Wait of a job that is unfinished according to its flow, but not according to its queue.
// The sweeper has yet to enqueue such a job, or to record its end.
func forSweeper(w Wait, f *flows.Flow) Wait {
	now := w.Since.Add(w.Age)
	w.Cause, w.For = Sweeper, "the sweeper, which has to enqueue it or to record its end"
	w.Since = latest(w.Since, f.AdvancedAt())
	if w.Age = max(now.Sub(w.Since), 0); w.Age >= After {
		w.Stuck, w.Advice = true, `"kelpie doctor" finds the usual causes, such as a full Redis`
	}
	return w
}

// OfFlow is Steps for one flow.
func OfFlow(ctx context.Context, c *queue.Client, f *flows.Flow) (map[string]Wait, error) {
	if f.State != flows.Running {
		return nil, nil
	}
	nodes, err := nodestore.Of(c).Nodes(ctx)
	var steps map[*flows.Flow]map[string]Wait
	if err == nil {
		steps, err = Steps(ctx, store.Of(c), ServedBy(nodes), []*flows.Flow{f})
	}
	if isUnreadable(store.Of(c), err) { // the flow itself can still be shown
		err = nil
	}
	return steps[f], err
}

// FlowView returns the JSON of a flow with what its steps wait for.
func FlowView(f flows.Info, waits map[string]Wait) view.FlowInfo {
	v := view.FlowOf(f)
	for i := range v.Steps {
		v.Steps[i].Wait = waits[v.Steps[i].Step].View()
	}
	return v
}
