package flows

import (
	"context"
	"errors"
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

// StartedCompensations returns the names of those that have started after the failed jobs of a step,
// or of any step for "".
func StartedCompensations(f Info, step string) (names []string) {
	caused := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 && (step == "" || s.Name == step) })
	for _, s := range f.Steps {
		if s.When == Failed && caused[s.Name] && s.State != Blocked && s.State != Skipped {
			names = append(names, s.Name)
		}
	}
	return names
}

// NeedlessCompensations returns those that have not completed, and whose failure was taken back.
func NeedlessCompensations(f Info) (steps []StepInfo) {
	if f.Cancelling || f.State == Cancelled {
		return nil
	}
	caused := behind(f.Steps, func(s StepInfo) bool { return s.Failed > 0 })
	for _, s := range f.Steps {
		if s.When == Failed && s.Outdated && !caused[s.Name] && s.State != Completed {
			steps = append(steps, s)
		}
	}
	return steps
}

// CheckRetry returns an ErrWrongState if Retry would run a failed job of a needless compensation again.
func (f *Flow) CheckRetry(ctx context.Context) error {
	for _, s := range NeedlessCompensations(f.Info) {
		_, err := f.toSkip(ctx, s.Name, nil) // s.Failed still counts the jobs that were skipped a moment ago
		if errors.Is(err, store.ErrWrongState) {
			continue
		}
		if err == nil {
			err = fmt.Errorf("%w: step %s (when: failed) would run again, but no step before it has a failed job; skip its jobs first", store.ErrWrongState, s.Name)
		}
		return store.WrapError("retry flow "+f.ID, err)
	}
	return nil
}
