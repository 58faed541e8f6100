package features

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/queue"
)

func otherThan(q string) string { return queues[1-slices.Index(queues, q)] }

// edit changes one job, or all of a group.
func (w *world) edit() {
	jobs := w.jobsThat(func(j *job) bool { return j.open() || j.state == queue.Dead })
	if len(jobs) == 0 {
		return
	}
	j := oneOf(w, jobs...)
	e := oneOf(w, queue.Edit{Priority: queue.Priority(oneOf(w, 1, 5, 8))}, queue.Edit{Queue: otherThan(j.Queue)})
	if w.chance(40) {
		w.editAll(j.Queue, queue.Filter{Group: j.Group}, e)
		return
	}
	switch w.random.IntN(4) {
	case 0:
		e.Kind = "renamed"
	case 1:
		e.Payload = fmt.Append(nil, "0", j.number) // it still names its job
	}
	w.act(fmt.Sprintf("edit %v, %s", j, admin.EditWith(e).Words), func() error {
		_, err := w.operator.ChangeJob(ctx, admin.EditWith(e), j.Queue, j.id)
		w.obey(err != nil || j.flow == nil || e.Kind == "" && e.Payload == nil, "drop: %v is edited, and a retry of its flow would undo that", j)
		return err
	})
}

func (w *world) editAll(q string, f queue.Filter, e queue.Edit) {
	a := admin.EditWith(e)
	w.act(fmt.Sprintf("edit all of %s/%s, %s", q, f.Group, a.Words), func() error {
		for _, err := range w.operator.Apply(ctx, admin.Plan{Action: a, Filter: f, Parts: admin.Parts([]string{q}, a.States...)}) {
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// finishMoves repeats a move that selects no further job. That finishes those of both directions.
func (w *world) finishMoves() {
	if len(w.moving) > 0 {
		w.editAll(queues[0], queue.Filter{Kinds: []string{"none"}}, queue.Edit{Queue: queues[1]})
	}
}

// leave follows a job out of its queue.
func (w *world) leave(q string, m logstore.LogMove) {
	j := w.byID[q+m.ID]
	w.log("  leave %v", j)
	w.obey(j.flow == nil && j.Order == "", "order: %v leaves its queue, and with it its flow or order", j)
	w.groups[j.groupKey()] = slices.DeleteFunc(w.groups[j.groupKey()], func(e *job) bool { return e == j })
	j.state, w.moving[q+m.ID] = "", j
	w.byID[q+m.ID] = &job{state: queue.Completed, over: true} // a row with the reserved id is a duplicate
}

// arrive follows a job into the other queue, or back into its own if the script is depart.
func (w *world) arrive(q, script string, m logstore.LogMove) {
	source := otherThan(q)
	if script == store.DepartScript.Name {
		source = q
	}
	j := w.moving[source+m.ID]
	w.obey(j != nil, "drop: %s arrives in %s, and is not on its way", m.ID, q)
	delete(w.moving, source+m.ID)
	j.Queue, w.byID[q+m.ID] = q, j
	w.groups[j.groupKey()] = append(w.groups[j.groupKey()], j)
	w.apply(q, m)
}
