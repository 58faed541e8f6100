package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// If nobody has a handler for a kind, nodes postpone its jobs (see foreign.go). That happens, for example, if a
// producer is deployed before its workers. When a handler for the kind arrives, those jobs should not have to wait
// for the rest of their delay. So a node with new handlers or pull workers expedites them: it moves them back to
// the waiting jobs at once.

// A node without the handler may claim an expedited job first and postpone it again. So expedite repeats its work a
// few times.
const (
	expediteRounds = 4
	expediteEvery  = 500 * time.Millisecond
)

// expedite ends the delay of the jobs of the given kinds that were postponed because nobody had a handler. If it
// fails, those jobs run when their delay is over.
func (s *Session) expedite(ctx context.Context, queues, kinds []string) {
	if len(kinds) == 0 {
		return
	}
	space := store.Of(s.env.Redis.Data)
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

// expediteOwn calls expedite for the node's own queues and handlers: at the start, when the node resumes after a
// drain, and when it gets new handlers. It returns when ctx ends.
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
