package life

import "github.com/kelpiehq/kelpie/chaos/history"

// save checks that only the current attempt stores a value. A new value resets the count of
// crashes. The model does not know the limit of 100 errors, which no run reaches.
func (q *Queue) save(m history.Move) {
	j, known := q.jobs[m.ID]
	switch {
	case !known && q.blind:
	case j.Place != Active || j.Fence != m.Fence || j.Session != m.Session:
		q.violated(Settlement, m.ID, "fence %d of %s saved a value while the job was %q, and last claimed with fence %d", m.Fence, m.Session, j.Place, j.Fence)
	case m.Verb == history.NewValue && j.Stalls > 0:
		j.Stalls, j.Free = 0, 0
		q.put(m.ID, j)
	}
}

// wake ends the delay of a job, which needs its signal in the same step.
func (q *Queue) wake(m history.Move) {
	j := q.from(m, Delayed)
	if !q.stepHas(history.Signal, m.ID) {
		q.violated(Early, m.ID, "it was woken without a signal")
	}
	q.wait(m, j, Waiting, 0)
}
