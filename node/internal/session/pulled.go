package session

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// Each queue that pull workers ask for has its own puller (see puller.go). The two methods here concern the pull
// workers of all queues together: one sums them up for the node's description and metrics, and the other tells the
// agents of crontabs that Redis has lost data.

// pulled returns the kinds that pull workers ask for, by queue, and the number of jobs that they have leased. If an
// operator has drained the node, the count leaves out the jobs of crontab entries. The operator need not wait for
// those jobs, because they outlive the node, and may run for a year.
func (s *Session) pulled() (kinds map[string][]string, leased int) {
	kinds = map[string][]string{}
	isDraining := s.env.Pool.Paused()
	for _, f := range s.allFetchers() {
		if p := f.puller.Load(); p != nil {
			if !isDraining || !cronqueue.Is(f.queue) {
				leased += int(p.leased.Load())
			}
			if some := p.polls.Kinds(); len(some) > 0 {
				kinds[f.queue] = some
			}
		}
	}
	return kinds, leased
}

// tellAgentsOfLoss interrupts the polls of "kelpie cron" after Redis has lost data, so that the agent stores its
// schedules again. It keeps doing that for 20 s, because an agent does not always have an open poll.
func (s *Session) tellAgentsOfLoss() {
	if s.env.Losses.HasNoticedWithin(20 * time.Second) {
		s.pulls.board.Interrupt(cronqueue.Is)
	}
}
