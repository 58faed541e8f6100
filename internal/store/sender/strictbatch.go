package sender

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Suppose that a stream has the jobs 1, 2 and 3 of a strict group, whose jobs must run in order. Redis refuses job 2
// because the queue is full, while job 3 already waits in the sender. If job 3 were sent, and found room, the group
// would have a gap. So the sender notes each failure in the stream's store.Stops, and asks these before it fills a
// batch. Only one batch is in flight at a time, so the outcomes of all earlier batches are known by then.

// inBatch describes the only job of a command for store.Stops.
func (m *command) inBatch() store.BatchJob {
	job := &m.jobs[0]
	return store.BatchJob{At: m.at, Queue: job.Queue, Group: job.Terms.Group, Order: job.Terms.Order}
}

// stopGroup notes that the job of a command was not stored, so that later jobs of its strict group are refused.
func (m *command) stopGroup(cause error) {
	if m.stops != nil {
		m.stops.Fail(m.inBatch(), cause)
	}
}

// noteOutcome stops the group of a command that has failed.
func (m *command) noteOutcome() {
	switch m.outcomes {
	case "":
		m.stopGroup(m.err)
	case "F":
		m.stopGroup(jobdata.ErrQueueFull)
	}
}

// refuseStopped fails the waiting commands whose jobs must not be stored, because an earlier job of their
// strict group was not stored. The caller holds l.mu.
func (l *sender) refuseStopped() {
	l.waiting = slices.DeleteFunc(l.waiting, func(m *command) bool {
		if m.stops == nil {
			return false
		}
		err := m.stops.Check(m.inBatch())
		if err != nil {
			m.err = err
			m.done <- struct{}{}
		}
		return err != nil
	})
}
