package session

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// This file has what a session does with the pullers of all its queues.

// pulled lists by queue the kinds that pull workers ask for, and counts their jobs. A node that was told
// to drain leaves out the lines of crontabs: they outlive it, and may run for a year.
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

// tellAgentsOfLoss interrupts the polls of "kelpie cron", which then sets its schedules again. It goes on for
// a while, since an agent has no open poll now and then.
func (s *Session) tellAgentsOfLoss() {
	if s.env.Losses.HasNoticedWithin(20 * time.Second) {
		s.pulls.board.Interrupt(cronqueue.Is)
	}
}
