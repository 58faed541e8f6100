package flows

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A compensation is a step with "when: failed".

// behind returns, by name, whether a step before each step fits.
func behind(steps []StepInfo, fits func(StepInfo) bool) map[string]bool {
	all, fitting := map[string]bool{}, map[string]bool{}
	for _, s := range steps {
		all[s.Name] = slices.ContainsFunc(s.After, func(before string) bool { return all[before] || fitting[before] })
		fitting[s.Name] = fits(s)
	}
	return all
}

// StartedCompensations returns the names of the steps with "when: failed" that have started and that come
// after the given step, if that step has failed jobs. If step is "", any step with failed jobs counts.
func StartedCompensations(f Info, step string) (names []string) {
	caused := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 && (step == "" || s.Name == step) })
	for _, s := range f.Steps {
		if s.When == Failed && caused[s.Name] && s.State != Blocked && s.State != Skipped {
			names = append(names, s.Name)
		}
	}
	return names
}

// NeedlessCompensations returns the outdated steps with "when: failed" that are running or have failed,
// although no step before them has a failed job now. It returns nil for a cancelled flow.
func NeedlessCompensations(f Info) (steps []StepInfo) {
	if f.Cancelling || f.State == Cancelled {
		return nil
	}
	caused := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 })
	for _, s := range f.Steps {
		if s.When == Failed && s.Outdated && !caused[s.Name] && (s.State == Running || s.State == Failed) {
			steps = append(steps, s)
		}
	}
	return steps
}

// RunningCompensation returns the name of an undo step that has open jobs while a step before it has a
// failed job. An undo step has "when: failed", or needs the completion of another undo step. The result is ""
// if there is no such step, or if the flow is being cancelled.
func RunningCompensation(f Info) string {
	if f.Cancelling {
		return ""
	}
	caused, undoes := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 }), map[string]bool{}
	for _, s := range f.Steps {
		undoes[s.Name] = s.When == Failed || s.When == Completed && slices.ContainsFunc(s.After, func(before string) bool { return undoes[before] })
		if undoes[s.Name] && caused[s.Name] && s.State == Running {
			return s.Name
		}
	}
	return ""
}

// checkRetry returns an ErrWrongState if a compensation prevents a retry.
func (f *Flow) checkRetry() error {
	if name := RunningCompensation(f.Info); name != "" {
		return fmt.Errorf("%w: step %s still handles the failure, and could undo the work of the retry; let it end first", store.ErrWrongState, name)
	}
	return nil
}
