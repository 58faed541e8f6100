package flowrules

import (
	"fmt"
	"slices"
)

// Warnings names the steps that no run can reach. Such a step needs one with "when: failed", and also
// the completion of every step whose failure could start that one. Their successors are not named.
func (p *Plan) Warnings() (all []string) {
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return s.When == Failed }) {
		return nil
	}
	type set = [MaxSteps]bool
	ancestors, needs := make([]set, len(p.Steps)), make([]set, len(p.Steps)) // needs: these must have completed
	var never set
	for i, s := range p.Steps {
		for _, before := range s.After {
			for k := range before + 1 {
				ancestors[i][k] = ancestors[i][k] || ancestors[before][k] || k == before
				needs[i][k] = needs[i][k] || s.When == Completed && (needs[before][k] || k == before)
			}
			never[i] = never[i] || s.When == Completed && never[before]
		}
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
