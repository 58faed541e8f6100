package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// A node without the handler may claim an expedited job first and postpone it again. So expedite
// repeats its work a few times.
const (
	expediteRounds = 4
	expediteEvery  = 500 * time.Millisecond
)

// expedite makes the jobs of some kinds wait at once that were postponed because nobody served
// them. If it fails, they come when their delay is over.
func (s *Session) expedite(ctx context.Context, queues, kinds []string) {
	if len(kinds) == 0 {
		return
	}
	space := s.env.Redis.Data.Store()
	for round := range expediteRounds {
		call, cancel := context.WithTimeout(ctx, time.Minute)
		queues = space.Unserved(call, queues, kinds)
		for _, name := range queues {
			if err := space.Expedite(call, name, kinds); err != nil && ctx.Err() == nil {
				s.env.Redis.Warn("fetch jobs that had no handler", err)
			}
		}
		cancel()
		if len(queues) == 0 || round == expediteRounds-1 || !waits.Sleep(ctx, expediteEvery) {
			return
		}
	}
}

// expediteOwn is expedite for the queues and handlers of the node: at its start, when it
// resumes after a drain, and when it gets new handlers.
func (s *Session) expediteOwn(ctx context.Context) {
	var queues []string
	for _, f := range s.fetchers {
		queues = append(queues, f.queue)
	}
	s.env.Handlers.Notify(s.resumed)
	for ctx.Err() == nil {
		s.expedite(ctx, queues, s.env.Handlers.Kinds())
		select {
		case <-ctx.Done():
		case <-s.resumed:
		}
	}
}
