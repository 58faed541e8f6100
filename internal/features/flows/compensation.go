package flows

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file answers questions about compensations, so that a retry can be rejected and commands can warn their
// users. A compensation is a step with "when: failed", which usually undoes the work of the steps before it. The
// functions read only a flow's Info, and do no I/O.
//
// Example: the step "refund" follows "ship" with "when: failed". "ship" has failed, and "refund" is running. A
// retry now could ship the order while it is being refunded, so RunningCompensation returns "refund", and
// Flow.Retry returns an error.

// behind returns, for the name of each step, whether the function "fits" is true for any step that it waits for,
// directly or through other steps. One loop is enough, because a step can wait only for steps that are defined
// before it.
func behind(steps []StepInfo, fits func(StepInfo) bool) map[string]bool {
	all, fitting := map[string]bool{}, map[string]bool{}
	for _, s := range steps {
		all[s.Name] = slices.ContainsFunc(s.After, func(before string) bool { return all[before] || fitting[before] })
		fitting[s.Name] = fits(s)
	}
	return all
}

// StartedCompensations returns the names of the steps with "when: failed" that have started and that come after
// the given step, if that step has failed jobs. If step is "", any step with failed jobs counts. Commands use it
// to warn that a retry or a skip does not undo what these steps have done.
func StartedCompensations(f Info, step string) (names []string) {
	caused := behind(f.Steps, func(s StepInfo) bool {
		isSelected := step == "" || s.Name == step
		return isSelected && s.Failed > 0
	})
	for _, s := range f.Steps {
		if s.When == Failed && caused[s.Name] && s.State != Blocked && s.State != Skipped {
			names = append(names, s.Name)
		}
	}
	return names
}

// NeedlessCompensations returns the outdated steps with "when: failed" that are running or have failed, although
// no step before them has a failed job any more. Outdated means that an earlier step has run again since the
// step started. Such a step would undo work that has been retried or skipped since, so commands warn of it. The
// result is nil for a cancelled flow.
func NeedlessCompensations(f Info) (steps []StepInfo) {
	if f.Cancelling || f.State == Cancelled {
		return nil
	}
	caused := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 })
	for _, s := range f.Steps {
		hasLostItsCause := s.When == Failed && s.Outdated && !caused[s.Name]
		hasWorkLeft := s.State == Running || s.State == Failed
		if hasLostItsCause && hasWorkLeft {
			steps = append(steps, s)
		}
	}
	return steps
}

// RunningCompensation returns the name of an undo step that has unfinished jobs while a step before it has a
// failed job. Such a step prevents a retry of the flow, because it could undo the work of that retry. An undo
// step has "when: failed", or needs the completion of another undo step. The result is "" if there is no such
// step, or if the flow is being cancelled.
func RunningCompensation(f Info) string {
	if f.Cancelling {
		return ""
	}
	caused, undoes := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 }), map[string]bool{}
	for _, s := range f.Steps {
		continuesUndo := s.When == Completed && slices.ContainsFunc(s.After, func(before string) bool { return undoes[before] })
		undoes[s.Name] = s.When == Failed || continuesUndo
		if undoes[s.Name] && caused[s.Name] && s.State == Running {
			return s.Name
		}
	}
	return ""
}

// checkRetry returns an ErrWrongState if a running undo step prevents a retry: see RunningCompensation.
func (f *Flow) checkRetry() error {
	if name := RunningCompensation(f.Info); name != "" {
		return fmt.Errorf("%w: step %s still handles the failure, and could undo the work of the retry; let it end first", jobdata.ErrWrongState, name)
	}
	return nil
}
