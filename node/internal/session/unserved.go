package session

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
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
		if len(queues) > 0 && s.mayHaveOldNodes(call) {
			queues = nil
		}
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

// mayHaveOldNodes reports whether a node before format 1.4 may be alive. A job that such a node
// has snoozed can look like one without a handler, and must not start early.
func (s *Session) mayHaveOldNodes(ctx context.Context) bool {
	nodes, err := s.env.Redis.Nodes.Read(ctx, 0)
	return err != nil || slices.ContainsFunc(nodes, func(n queue.NodeInfo) bool { return store.IsOlderNode(n.MinorFormat, n.Workers, 4) })
}

// expediteOwn is expedite for the queues and handlers of the node: at its start, and when it
// resumes after a drain.
func (s *Session) expediteOwn(ctx context.Context) {
	var queues []string
	for _, f := range s.fetchers {
		queues = append(queues, f.queue)
	}
	for ctx.Err() == nil {
		s.expedite(ctx, queues, slices.Collect(maps.Keys(s.env.Handlers)))
		select {
		case <-ctx.Done():
		case <-s.resumed:
		}
	}
}
