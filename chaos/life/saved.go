package life

import "github.com/kelpiehq/kelpie/chaos/history"

// A long job can save its progress, and can sleep until it gets a signal. The model checks two things about such
// jobs. An attempt that has lost its job must not overwrite the progress of a newer attempt. And a sleeping job
// must not be woken unless its signal has come.

// save checks that only the current attempt of a job stores a value. A changed value shows progress, so it resets
// the job's count of crashes. The model leaves out Kelpie's limit of 100 errors, which no run reaches.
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

// wake makes a delayed job waiting. The same step must deliver the job's signal.
func (q *Queue) wake(m history.Move) {
	j := q.from(m, Delayed)
	if !q.stepHas(history.Signal, m.ID) {
		q.violated(Early, m.ID, "it was woken without a signal")
	}
	q.wait(m, j, Waiting, 0)
}
