package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// playFlow makes the history of a flow with the steps a and b, of one job each. b waits for a with
// this condition. The flow's record follows the results, unless an event says otherwise.
func (w *world) playFlow(when, events string) {
	graph := &history.Graph{Steps: []history.FlowStep{
		{Name: "a", Queue: "q", Jobs: 1, When: completed}, {Name: "b", Queue: "q", Jobs: 1, After: []string{"a"}, When: when},
	}}
	w.call(history.StartFlow, "f", history.OK, func(op *history.Op) { op.Chosen, op.Sum, op.Graph = true, "", graph })
	start, state := fmt.Sprint("c/", w.ops), completed
	steps := map[string]history.StepFinal{"b": {State: skipped, Jobs: 1, List: []history.JobFinal{{ID: "flow:b", State: "open"}}}}
	for event := range strings.FieldsSeq(strings.NewReplacer("run:a", "start:a C:a", "run:b", "start:b C:b").Replace(events)) {
		verb, name, _ := strings.Cut(event, ":")
		id, step := history.FlowJobPrefix+name, steps[name]
		job := history.FlowStep{Name: name}.Job(0)
		w.pass(time.Second)
		switch verb {
		case "start":
			w.enqueue(id, 0).op = start
			w.h.Ops = w.h.Ops[:len(w.h.Ops)-2] // the sweeper has enqueued it
			w.claim(id, "n1-a")
		case "C":
			w.finish(id, verb)
			step = history.StepFinal{State: completed, Jobs: 1, Completed: 1, List: []history.JobFinal{{ID: id, State: completed, Result: job.Result(w.jobs[id].Fence)}}}
		case "D":
			w.finish(id, verb)
			state, step = failed, history.StepFinal{State: failed, Jobs: 1, Failed: 1, List: []history.JobFinal{{ID: id, State: failed}}}
		case "removed":
			w.mark(id, "end", "fail")
			w.step("q", "remove", "c", history.Move{What: history.Remove, ID: id, From: life.Active})
			state, step = failed, history.StepFinal{State: failed, Jobs: 1, Failed: 1, List: []history.JobFinal{{ID: id, State: failed}}}
		case "reserved":
			w.step("q", "flowlook", "", history.Move{What: history.Reserve, ID: id, To: life.Cancelled, Until: w.ms() + memory.Milliseconds()})
		case "missing":
			state, step = life.Cancelled, history.StepFinal{State: failed, Jobs: 1, Failed: 1, List: []history.JobFinal{{ID: id, State: failed}}}
		case "twice":
			step.Completed++
		case "adds":
			w.h.Marks[len(w.h.Marks)-1].Flow.Added = []history.FlowJob{{Step: name, Name: "added"}}
		case "redo":
			w.step("q", "flowlook", "", history.Move{What: history.Redo, ID: id, From: "dead"})
			state = completed
		case "retry", "cancel":
			w.call("flow-"+verb, "f", history.OK, func(op *history.Op) { op.Chosen, op.State = true, state })
		case "hangs":
			state = running
		}
		if last := len(w.h.Marks) - 1; last >= 0 && w.h.Marks[last].ID == id && w.h.Marks[last].Flow == nil {
			w.h.Marks[last].Flow = &history.FlowRun{FlowJob: job}
		}
		steps[name] = step
	}
	w.history().Final.Flows = map[string]history.FlowFinal{"f": {State: state, Steps: steps}}
}

func TestRulesOfFlows(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ when, events, want string }{
		"a chain":                           {completed, "run:a run:b", ""},
		"a failure skips the next step":     {completed, "start:a D:a", ""},
		"a step runs after a failure":       {completed, "start:a D:a run:b", "needs [a] completed"},
		"a step is skipped for no reason":   {completed, "run:a", "step b is skipped"},
		"a step waits for any end":          {"ended", "start:a D:a run:b", ""},
		"it does not wait":                  {"ended", "start:a run:b D:a", "needs [a] ended"},
		"a step waits for a failure":        {failed, "start:a D:a run:b", ""},
		"it runs without one":               {failed, "run:a run:b", "needs [a] failed"},
		"an added job is not awaited":       {completed, "run:a adds:a run:b", "needs [a] completed"},
		"an added job is not counted":       {failed, "run:a adds:a", "it has 2 jobs"},
		"a job counts twice":                {completed, "run:a twice:a run:b", "2 completed"},
		"a failed job runs again unasked":   {completed, "start:a D:a redo:a run:a run:b", "was retried 0 times"},
		"a retry leaves a failed job alone": {completed, "start:a D:a retry", "did not run again"},
		"a step starts after a cancel":      {completed, "start:a cancel C:a run:b", "after the cancel"},
	} {
		w := newWorld()
		w.playFlow(c.when, c.events)
		if why := strings.Join(Judge(w.h).Why, "; "); !strings.Contains(why, c.want) || c.want == "" && why != "" {
			t.Errorf("%s: the judge says %q, want %q", name, why, c.want)
		}
	}
}
