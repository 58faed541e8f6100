package features

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/queue"
)

// act runs an action of an operator. Any action may be refused.
func (w *world) act(what string, do func() error) {
	w.follow()
	w.actions++
	w.action = w.actions
	w.log("%s ...", what)
	w.disturbed(func() { w.log("%s: %v", what, do()) })
	w.action = 0
}

func (w *world) changeJob() {
	state := oneOf(w, queue.Dead, queue.Dead, queue.Waiting, queue.Delayed, queue.Active)
	jobs := w.jobsThat(func(j *job) bool { return j.state == state })
	if len(jobs) == 0 {
		return
	}
	j, a := oneOf(w, jobs...), oneOf(w, admin.Retry, admin.Retry, admin.Cancel, admin.Remove, admin.ForceRemove)
	if w.chance(25) {
		w.act("reschedule "+j.String(), func() error {
			_, err := w.operator.Reschedule(ctx, j.Queue, j.id, oneOf(w, 0, time.Minute, 3*time.Hour), time.Time{})
			return err
		})
		return
	}
	w.act(a.Name+" "+j.String(), func() error {
		_, err := w.operator.ChangeJob(ctx, a, j.Queue, j.id)
		return err
	})
}

func (w *world) changeMany() {
	slowly := admin.RetryWith(queue.RetryOptions{Over: time.Minute})
	w.changeGroup(oneOf(w, admin.Retry, admin.Retry, slowly, admin.Cancel, admin.Remove), oneOf(w, queues...), oneOf(w, groups...))
}

// changeGroup acts on all jobs of a group, or for "" of the queue.
func (w *world) changeGroup(a admin.JobAction, q, group string) {
	earlier := map[*job]int{} // the selection that each job had before
	w.act(a.Name+" all of "+q+"/"+group, func() error {
		for _, j := range w.jobs {
			if a.Name != admin.Retry.Name && j.state == queue.Waiting && j.Queue == q && (group == "" || j.Group == group) {
				earlier[j], j.selection = j.selection, w.action
			}
		}
		plan := admin.Plan{Action: a, Filter: queue.Filter{Group: group}, Parts: admin.Parts([]string{q}, a.States...)}
		for _, err := range w.operator.Apply(ctx, plan) {
			if err != nil {
				return err
			}
		}
		return nil
	})
	// An action that ended before it reached a group has left no gap there.
	for j, selection := range earlier {
		if !slices.ContainsFunc(w.groups[j.groupKey()], func(e *job) bool { return e.gapOf == w.actions }) {
			j.selection = selection
		}
	}
}

// cancelLongGroup gives up more jobs of a strict group than one step of an action takes.
func (w *world) cancelLongGroup() {
	w.allSucceed = w.chance(75) // else a failed job nearly always blocks the group before the first step
	defer func() { w.allSucceed = false }()
	q := oneOf(w, queues...)
	w.enqueueBatch(queue.JobOptions{Queue: q, Group: groups[0], Order: queue.OrderStrict, Timeout: time.Hour}, 600, false)
	for range w.random.IntN(3) { // some jobs may be unsorted
		w.fetch(q)
	}
	w.changeGroup(oneOf(w, admin.Cancel, admin.Remove), q, groups[0])
}

func (w *world) changeFlow() {
	if len(w.flows) == 0 {
		return
	}
	run := oneOf(w, w.flows[max(len(w.flows)-6, 0):]...)
	if dead := w.jobsThat(func(j *job) bool { return j.flow != nil && j.state == queue.Dead }); len(dead) > 0 && w.chance(80) {
		run = oneOf(w, dead...).flow
	}
	w.actOnFlow(run, oneOf(w, "retry", "retry", "retry", "cancel", "outdated", "skip", "cancel", "remove"))
}

func (w *world) actOnFlow(run *flowRun, verb string) {
	f, err := flows.Get(ctx, w.operator.Client, run.id)
	if err != nil {
		return
	}
	w.act(verb+" "+run.id, func() (err error) {
		switch verb {
		case "retry":
			run.retried = true
			return w.operator.RetryFlow(ctx, f)
		case "outdated":
			run.retried, run.outdated = true, true
			return w.operator.RetryOutdatedFlow(ctx, f)
		case "skip":
			run.retried, run.skipped = true, true
			_, err = w.operator.SkipInFlow(ctx, f, oneOf(w, "first", "first", "next"), nil)
			return err
		case "cancel":
			err = w.operator.CancelFlow(ctx, f)
		case "remove":
			err = w.operator.RemoveFlow(ctx, f)
		}
		if !run.cancelled {
			now, getErr := flows.Get(ctx, w.client, run.id)
			run.cancelled = getErr != nil || now.Cancelling || now.State == flows.Cancelled
			for _, j := range run.jobs {
				if run.cancelled && j.state == queue.Waiting && j.selection == 0 {
					j.selection = w.action
				}
			}
		}
		return err
	})
}

// pause pauses or resumes a queue, or a group of it.
func (w *world) pause(q, group string, on bool) {
	var err error
	key := q
	switch o := w.operator; {
	case group == "" && on:
		err = o.PauseQueue(ctx, q)
	case group == "":
		err = o.ResumeQueue(ctx, q)
	case on:
		key, err = q+"/"+group, o.PauseGroup(ctx, q, group)
	default:
		key, err = q+"/"+group, o.ResumeGroup(ctx, q, group)
	}
	w.log("pause %s %v: %v", key, on, err)
	if _, was := w.paused[key]; err == nil && on && !was {
		w.paused[key] = w.time()
	} else if err == nil && !on {
		delete(w.paused, key)
	}
}

func (w *world) changeLimits() {
	q, l := oneOf(w, queues...), queue.Limits{}
	switch w.random.IntN(5) {
	case 0:
		l.Active = new(oneOf(w, 0, 2))
	case 1:
		l.Rate = new(oneOf(w, queue.Rate{}, queue.Rate{Jobs: 10, Per: time.Minute}))
	case 2:
		l.GroupRate = new(oneOf(w, queue.Rate{}, queue.Rate{Jobs: 1, Per: time.Minute}))
	case 3:
		l.Capacity = new(oneOf(w, 0, 0, 20))
	case 4:
		l.DeadLimit = new(oneOf(w, 0, 1))
	}
	w.act("limit "+q, func() error { return w.operator.LimitQueue(ctx, q, l) })
}
