package flowrules

import (
	"fmt"
	"slices"
)

// This file finds a common mistake in the definition of a flow: a step that can never run.
//
// Suppose that "refund" follows "ship" with "when: failed", and "notify" waits for both with the default "when:
// completed". "refund" runs only if "ship" fails, so the two never both complete, and "notify" is always
// skipped. "notify" needs "when: ended".

// Warnings returns a message for each step that is always skipped. Such a step needs a step with "when: failed"
// to complete, and also needs the completion of every step whose failure could start that step. A step that is
// skipped only because it follows such a step gets no message of its own.
func (p *Plan) Warnings() (all []string) {
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return s.When == Failed }) {
		return nil
	}
	type set = [MaxSteps]bool
	ancestors := make([]set, len(p.Steps)) // ancestors[i][k]: step i waits for step k, directly or not
	needs := make([]set, len(p.Steps))     // needs[i][k]: step i runs only if step k has completed
	var never set                          // never[i]: step i is always skipped
	for i, s := range p.Steps {
		for _, before := range s.After {
			for k := range before + 1 {
				ancestors[i][k] = ancestors[i][k] || ancestors[before][k] || k == before
			}
			if s.When != Completed { // the step can run although the step before it has not completed
				continue
			}
			for k := range before + 1 {
				needs[i][k] = needs[i][k] || needs[before][k] || k == before
			}
			never[i] = never[i] || never[before]
		}
		// Look for a needed step k with "when: failed" that no failure can start. An ancestor of k is ruled out
		// as the cause if step i needs that ancestor to complete, or if the ancestor never runs.
		for k := 0; k < i && !never[i]; k++ {
			never[i] = needs[i][k] && p.Steps[k].When == Failed
			for cause := 0; cause < k && never[i]; cause++ {
				never[i] = !ancestors[k][cause] || needs[i][cause] || never[cause]
			}
			if never[i] {
				all = append(all, fmt.Sprintf(`step %s is always skipped: it needs %s, which runs only after a failure, and also needs the steps before that to complete; give it "when: ended"`, s.Name, p.Steps[k].Name))
			}
		}
	}
	return all
}
