package flows

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// This file has the model's outdated steps. Every world checks that they are named, and some run them again.

func TestRandomFlowsRunOutdatedStepsAgain(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, grouped := range []bool{false, true} {
		t.Run(fmt.Sprint("groups=", grouped), func(t *testing.T) {
			t.Parallel()
			b := newBench(t)
			b.withReruns, b.withGroups = true, grouped
			b.runSeeds(t, []string{"outdated step", "rerun", "rerun of a completed flow", "second run", "cancel", "deleted"})
		})
	}
}

// reruns is what the model knows of the runs of jobs.
type reruns struct {
	asked bool
	read  map[string]string // by result: the inputs that its attempt has read
	done  map[string]bool   // ids that have completed
}

// followsFailures reports whether a step or one before it can start after a failure.
func (w *world) followsFailures(s *modelStep) bool {
	return s.When != Completed || slices.ContainsFunc(s.After, func(name string) bool { return w.followsFailures(w.step(name)) })
}

// mayRunAgain reports whether a job may complete a second time, under another id.
func (w *world) mayRunAgain(c *jobrun.Claim) bool {
	if w.reruns.done[c.ID] || !w.reruns.asked || !w.followsFailures(w.step(c.Step)) {
		return false
	}
	w.meet("second run", c.ID)
	return true
}

func resultsOf(jobs []Job) (text string) {
	for _, j := range jobs {
		if j.State == Completed {
			text += string(j.Result) + " "
		}
	}
	return text
}

func (w *world) noteInputs(c *jobrun.Claim, inputs []Job) {
	w.reruns.read[fmt.Sprint(string(c.Payload), "@", c.Fence)] = resultsOf(inputs)
}

// checkOutdated checks that each result is that of the current inputs, unless its step says that it is not.
func (w *world) checkOutdated(f *Flow, s StepInfo, jobs []Job) {
	if s.Outdated {
		if w.meet("outdated step", s.Name); !w.followsFailures(w.step(s.Name)) || !w.failures {
			w.fail("%s is outdated without a reason", s.Name)
		}
		return
	}
	if w.lostWrites || w.cancelled {
		return
	}
	var inputs []Job
	for _, name := range s.Inputs {
		inputs = append(inputs, w.allJobs(f, name, false)...)
	}
	for _, j := range jobs {
		if read := w.reruns.read[string(j.Result)]; j.State == Completed && read != resultsOf(inputs) {
			w.fail("%s is not outdated, but has read %q and not %q", j.Result, read, resultsOf(inputs))
		}
	}
	if s.When == Failed && s.State == Completed && f.State == Completed && !w.skipped {
		w.fail("%s is not outdated, but no job has failed", s.Name)
	}
}

func (w *world) rerun() { w.ask("rerun", (*Flow).RetryOutdated) }

// rerunInTheCalm runs the outdated steps of a flow that has ended.
func (w *world) rerunInTheCalm() {
	f, err := Get(background, w.client, "model")
	if err != nil || f.State != Completed || len(f.OutdatedSteps()) == 0 {
		return
	}
	w.meet("rerun of a completed flow", "")
	w.spawn("rerun", func(ctx context.Context, _ *task) {
		if err := f.RetryOutdated(ctx); err != nil {
			w.fail("rerun: %v", err)
		}
	}).finish()
}
