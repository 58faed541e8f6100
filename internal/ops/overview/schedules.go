package overview

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
)

// scheduleProblems leaves out the disagreements that may still be a rollout.
func scheduleProblems(found []scheduler.Problem) (all []Problem) {
	for _, p := range found {
		if p.Early {
			continue
		}
		problem := Problem{Key: "schedule:" + p.Schedule, Rule: RuleSchedule, Action: ActionNodes, Title: p.Title, Detail: p.Detail, Advice: p.Advice, Queue: p.Queue}
		if p.Stored {
			problem.Action, problem.Schedule = ActionSchedule, p.Schedule
			problem.Job, problem.Repeats = p.Job, p.Repeats
		}
		all = append(all, problem)
	}
	return all
}

// ScheduleProblem returns the problem of a stored schedule unless it is silenced, or nil.
func (s *Snapshot) ScheduleProblem(name string) *Problem {
	if i := slices.IndexFunc(s.Problems, func(p Problem) bool { return p.Schedule == name }); i >= 0 {
		return &s.Problems[i]
	}
	return nil
}
