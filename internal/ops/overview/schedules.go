package overview

import (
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
func (s *Snapshot) ScheduleProblem(name string) *Problem { return s.ScheduleProblems()[name] }

// ScheduleProblems is ScheduleProblem for all schedules. That of a crontab's line is about one host.
func (s *Snapshot) ScheduleProblems() map[string]*Problem {
	all := map[string]*Problem{}
	for i, p := range s.Problems {
		if p.Rule == RuleSchedule && p.Schedule != "" {
			all[p.Schedule] = &s.Problems[i]
		}
	}
	for i, l := range s.sickLines {
		if l.Silence.Key == "" {
			all[l.Schedule] = &s.sickLines[i].Problem
		}
	}
	return all
}
