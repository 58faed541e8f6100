package flowrules

import (
	"fmt"
	"slices"
	"testing"
)

func TestDecide(t *testing.T) {
	const round = 5
	var (
		open, done        = Job{}, Job{Completed: true}
		failedNow, before = Job{Error: "x", Round: round}, Job{Error: "x", Round: round - 1}
		missing, waits    = Found{}, Found{State: Open}
		won, dead         = Found{State: Completed}, Found{State: Failed, Error: "y"}
	)
	adds := func(step string) Found { return Found{State: Completed, Added: []Added{{step, "12"}, {step, "3"}}} }
	for name, tt := range map[string]struct {
		job   Job
		found Found
		setup func(*Flow)
		want  string // the verbs of the writes, the change of the two counts, and the calls
	}{
		"a missing job is enqueued":           {open, missing, nil, " +0 +0 enqueue"},
		"not if it has failed":                {failedNow, missing, nil, " +0 +0"},
		"but after a retry":                   {before, missing, nil, " +0 +0 enqueue"},
		"a waiting job is left alone":         {open, waits, nil, " +0 +0"},
		"unless the flow is cancelled":        {open, waits, func(f *Flow) { f.Cancelling = true }, " +0 +0 cancel"},
		"a revived job is open":               {failedNow, waits, nil, "O +0 -1"},
		"a retried job was open already":      {before, waits, nil, " +0 +0"},
		"a completion counts":                 {open, won, nil, "C +1 +0"},
		"it replaces a failure":               {failedNow, won, nil, "C +1 -1"},
		"a retry has uncounted its failure":   {before, won, nil, "C +1 +0"},
		"it counts once, with its added jobs": {done, adds("b"), nil, " +0 +0"},
		"it outlasts a purge":                 {done, missing, nil, " +0 +0"},
		"and a repeat that fails":             {done, dead, nil, " +0 +0"},
		"a failure counts":                    {open, dead, nil, "F +0 +1"},
		"once in a round":                     {failedNow, dead, nil, " +0 +0"},
		"and again in the next":               {before, dead, nil, "F +0 +1"},
		"added jobs are saved with it":        {open, adds("b"), nil, "CAA +1 +0"},
		"a step outside of adds_to fails it":  {open, adds("a"), nil, "F +0 +1 remove"},
		"so does an unknown step":             {open, adds("z"), nil, "F +0 +1 remove"},
		"that counts once too":                {failedNow, adds("z"), nil, " +0 +0 remove"},
		"the last jobs fit":                   {open, adds("b"), func(f *Flow) { f.Status.Steps[1].Jobs = MaxJobs - 4 }, "CAA +1 +0"},
		"one job too many":                    {open, adds("b"), func(f *Flow) { f.Status.Steps[1].Jobs = MaxJobs - 3 }, "F +0 +1 remove"},
		"the last bytes fit":                  {open, adds("b"), func(f *Flow) { f.Bytes = MaxBytes - 3 }, "CAA +1 +0"},
		"one byte too many":                   {open, adds("b"), func(f *Flow) { f.Bytes = MaxBytes - 2 }, "F +0 +1 remove"},
	} {
		t.Run(name, func(t *testing.T) {
			f, d, got := flowOf(first(failing), after(empty, Completed, 0)), Decisions{}, ""
			if f.Round, f.Plan.Steps[0].AddsTo = round, []int{1}; tt.setup != nil {
				tt.setup(f)
			}
			f.Decide(tt.job, tt.found, &d)
			for _, w := range d.Writes {
				got += string(w.Verb)
			}
			got += fmt.Sprintf(" %+d %+d", f.Status.Steps[0].Completed, f.Status.Steps[0].Failed-1)
			for call, jobs := range map[string][]Job{" enqueue": d.Enqueue, " cancel": d.Cancel, " remove": d.Remove} {
				if len(jobs) > 0 {
					got += call
				}
			}
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestTheNameOfAnAddedJobDependsOnlyOnItsAttempt(t *testing.T) {
	names := func(adder int, fence string, jobsBefore int) []string {
		f, d := flowOf(first(running), after(Progress{Jobs: jobsBefore}, Completed, 0)), Decisions{}
		f.Plan.Steps[0].AddsTo = []int{1}
		f.Decide(Job{Number: NumberOf(0, adder)}, Found{State: Completed, Fence: fence, Added: []Added{{"b", "same"}, {"b", "same"}}}, &d)
		if last := d.Writes[2].Number; last != NumberOf(1, jobsBefore+1) || f.Status.Steps[1].Jobs != jobsBefore+2 || f.Bytes != 8 {
			t.Errorf("the last job has the index %d of %d, and the flow %d bytes", last.Index(), f.Status.Steps[1].Jobs, f.Bytes)
		}
		return []string{d.Writes[1].Name(), d.Writes[2].Name()}
	}
	if one, moved := names(0, "7", 0), names(0, "7", 3); !slices.Equal(one, moved) {
		t.Errorf("%v become %v at another index", one, moved)
	}
	all := slices.Concat(names(0, "7", 0), names(0, "8", 0), names(1, "7", 0))
	if slices.Sort(all); len(slices.Compact(slices.Clone(all))) != len(all) {
		t.Errorf("jobs share a name: %v", all)
	}
}

func TestANumberHoldsEachJob(t *testing.T) {
	n := NumberOf(MaxSteps-2, MaxJobs)
	if n.Step() != MaxSteps-2 || n.Index() != MaxJobs || n >= NumberOf(MaxSteps-1, 0) {
		t.Errorf("%d is job %d of step %d", n, n.Index(), n.Step())
	}
}
