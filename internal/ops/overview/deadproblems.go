package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Dead jobs need an operator, but in a busy queue a few dead jobs are normal. So they are reported by cause, which
// is a group of dead jobs with the same kind and a similar error. A cause becomes a problem when 10 of its jobs
// have died within the last hour. One job is enough if it has probably crashed a worker, or if its queue ends fewer
// than 100 jobs an hour. The smaller causes of a queue share one problem once they add up to 10 jobs.

const (
	manyDead     = 10  // dead jobs within an hour: of one cause, or of all small causes together
	quietQueue   = 100 // jobs an hour, below which each dead job counts
	deadProblems = 5   // the most causes that are listed for one queue
)

// scattered counts the jobs of a queue that died within the last hour, of causes that are too small for a problem
// of their own.
type scattered struct {
	jobs    int64
	example *DeadGroup // nil if none of these jobs is in a DeadGroup of the snapshot
}

// deadProblems returns a problem for each of the largest causes of a queue, and one problem for all its small
// causes.
func (s *Snapshot) deadProblems(queues map[string]*Queue, silences map[string]store.Silence) (all []Problem) {
	type list struct {
		queue    string
		silenced bool
	}
	listed, small := map[list]int{}, map[string]scattered{}
	for i, g := range s.Dead {
		if g.LastHour == 0 {
			continue
		}
		key := "dead:" + g.Queue + ":" + g.Cause
		l := list{g.Queue, s.silenceOf(key, silences).Key != ""}
		switch {
		case listed[l] < deadProblems && (g.LastHour >= manyDead || g.Crashed != "" || isQuiet(queues[g.Queue])):
			listed[l]++
			all = append(all, s.forSchedule(causeProblem(key, g), g))
		case g.LastHour < manyDead:
			small[g.Queue] = scattered{small[g.Queue].jobs + g.LastHour, &s.Dead[i]}
		}
	}
	for _, q := range s.Queues {
		rest := small[q.Name]
		if rest.jobs += q.otherInHour; rest.jobs >= manyDead {
			all = append(all, rest.problem(q.Name))
		}
	}
	return all
}

func isQuiet(q *Queue) bool {
	return q.History.Hour.Slots != nil && max(q.History.Hour.Sum().Ended(), q.LastMinute.Out) < quietQueue
}

// CanSetPayload reports whether the jobs have died because of invalid payloads, and an edit can correct those
// payloads.
func (g DeadGroup) CanSetPayload() bool { return view.IsBadPayload(g.Example) && !g.hasFlowJob }

func causeProblem(key string, g DeadGroup) Problem {
	p := Problem{
		Key: key, Rule: RuleDead, Action: ActionRetry, Queue: g.Queue, Cause: g.Cause, Jobs: g.Jobs,
		Title:  fmt.Sprintf("%s of kind %s died in %s.", count(g.Jobs, "job"), g.Kind, g.Queue),
		Detail: g.ErrorSentence(),
		Advice: fmt.Sprintf("kelpie dead retry -q %s --cause %s", g.Queue, g.Cause),
	}
	switch {
	case g.Crashed != "":
		p.Action, p.Job, p.Detail = ActionJob, g.Job, g.CrashSentence()+" Find the reason before a retry."
		p.Advice = fmt.Sprintf("kelpie dead list -q %s --cause %s", g.Queue, g.Cause)
	case g.Undoes:
		p.Action, p.Detail = ActionFlow, p.Detail+" Such jobs undo the work of a flow. Retry them alone only if you give up that work."
		p.Advice = "kelpie flows list --state failed; then retry these flows, which runs the work first"
	case g.CanSetPayload():
		p.Action, p.Job = ActionSetPayload, g.Newest
		p.Detail += " A retry helps only after the payload or the handler is corrected."
		p.Advice = "correct the handler, or each payload: " + view.SetPayloadCommand(g.Queue, g.Newest) + "; then " + p.Advice
	case view.IsBadPayload(g.Example):
		p.Action, p.Job = ActionJob, g.Newest
		p.Detail += " The payload of a job in a flow cannot be edited."
		p.Advice = "correct the handler, then " + p.Advice + "; or start the flow anew"
	case !g.WorksSince.IsZero():
		p.Detail += " Other jobs of this kind have completed since " + g.WorksSince.UTC().Format("2006-01-02 15:04 MST") + "."
	}
	if g.hasStalled && g.Crashed == "" {
		p.Detail += " The last attempt may still have done its work. Check that before a retry."
	}
	if g.hasSaved && !strings.Contains(g.Example, "does not fit its") { // that error has its own advice
		p.Detail += " Progress was saved, and a retry goes on from the saved values. A long job may need more attempts."
	}
	return p
}

// forSchedule changes the advice for dead jobs that a schedule has started: run the schedule again instead of
// retrying them. A retry would ignore the schedule's overlap setting, and start all of them at once.
func (s *Snapshot) forSchedule(p Problem, g DeadGroup) Problem {
	exists := slices.ContainsFunc(s.Schedules, func(i queue.ScheduleInfo) bool { return i.Name == g.run.schedule && i.Job.Queue == g.Queue })
	if g.run.schedule == "" || !exists && !s.Counting.Schedules || p.Action != ActionRetry && p.Action != ActionSetPayload {
		return p
	}
	p.Action, p.Schedule, p.Job = ActionSchedule, g.run.schedule, g.Newest
	p.Advice = "after a fix: " + scheduler.RunAgainCommand(g.run.schedule, time.UnixMilli(g.run.tick))
	if g.Jobs > 1 {
		p.Advice += `; "kelpie schedules show ` + g.run.schedule + `" lists the other ticks`
	}
	p.Advice += fmt.Sprintf("; a new run leaves the dead one, so then: kelpie dead purge -q %s --cause %s", g.Queue, g.Cause)
	return p
}

func (r scattered) problem(queue string) Problem {
	p := Problem{
		Key: "dead:" + queue + ":other", Rule: RuleDead, Action: ActionDead, Queue: queue, Jobs: r.jobs,
		Title:  fmt.Sprintf("%s died in %s of various causes within the last hour.", count(r.jobs, "job"), queue),
		Advice: "to see their errors: kelpie dead list -q " + queue + " --since 1h",
	}
	if r.example != nil {
		p.Detail = "One of kind " + r.example.Kind + " has the error “" + r.example.Example + "”."
	}
	return p
}
