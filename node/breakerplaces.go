package node

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

const (
	askForPlaceEvery = time.Second      // for a place
	workerAway       = 10 * time.Second // without a poll or a probe: the worker gives up its place

	// completedWithin is how long before a breaker's failures a completion shows that other nodes
	// complete the kind. They report completions only every activityEvery.
	completedWithin = time.Minute
)

// startWatch runs watch unless it runs already. The caller holds mu.
func (s *breakers) startWatch(b *breaker) {
	if !b.watched && s.life.Err() == nil {
		b.watched = true
		s.watchers.Go(func() { s.watch(b) })
	}
}

// watch asks for a place each second, as long as the breaker is open or attempts fail. So an open
// breaker closes when too few other nodes are left.
func (s *breakers) watch(b *breaker) {
	holder, hasPlace := "node "+s.node.cfg.Name, false
	if b.Worker != "" {
		holder = "worker " + b.Worker
	}
	for askedAt := (time.Time{}); ; {
		info, mode, goOn := s.nextAsk(b, askedAt)
		if !goOn {
			break
		}
		askedAt = time.Now()
		mayOpen, err := s.ask(&info, holder, mode)
		if err != nil && s.life.Err() == nil {
			s.node.redis.warn("open a circuit breaker", err)
		}
		hasPlace = hasPlace || mayOpen
		s.applyAnswer(b, info, mayOpen, err)
		select {
		case <-time.After(askForPlaceEvery):
		case <-b.removed:
		}
	}
	if hasPlace {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.node.redis.data.Store().FreePlace(ctx, b.Kind, holder) // else it expires
	}
}

// nextAsk returns what the next request needs, or ends the watch.
func (s *breakers) nextAsk(b *breaker, last time.Time) (info queue.BreakerInfo, mode BreakerMode, goOn bool) {
	polls := b.Worker != "" && s.node.session.Load().pulls.board.HasPoll(b.Worker)
	s.mu.Lock()
	defer s.mu.Unlock()
	isAway := b.Worker != "" && !polls && b.probe == nil && time.Since(b.seenAt) > workerAway
	b.watched = s.all[b.WorkerKind] == b && !isAway && (b.isOpen() || b.failedAt.After(last))
	return b.info, s.modes.of(b.Kind), b.watched
}

// applyAnswer opens or closes a breaker. After an error it stays as it was.
func (s *breakers) applyAnswer(b *breaker, info queue.BreakerInfo, mayOpen bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[b.WorkerKind] != b || err != nil && b.isOpen() {
		return
	}
	b.info.Since, b.info.Others, b.info.CompletedElsewhere = info.Since, info.Others, info.CompletedElsewhere
	if !mayOpen {
		s.close(b)
	} else if !b.isOpen() {
		s.node.log.Warn().Str("kind", b.Kind).Str("worker", b.Worker).Str("error", b.info.Error).Int("failures", b.failures).
			Msg("circuit breaker opened: jobs of this kind pause until one completes")
		s.pause(b)
	}
}

// ask reports whether a breaker may be open. It adds to info what it learns of the others.
func (s *breakers) ask(info *queue.BreakerInfo, holder string, mode BreakerMode) (bool, error) {
	ctx, cancel := context.WithTimeout(s.life, callTimeout)
	defer cancel()
	space := s.node.redis.data.Store()
	nodes, err := s.node.redis.nodes.Recent(ctx)
	if err != nil {
		return false, err
	}
	workers, err := space.WorkersOfKind(ctx, info.Queue, info.Kind)
	if err != nil {
		return false, err
	}
	worked, err := space.Worked(ctx, info.Queue)
	if err != nil {
		return false, err
	}
	if info.Since.IsZero() {
		now, _ := space.ClockOf(info.Queue).Recent() // from the replies above
		info.Since = time.UnixMilli(now).UTC()
	}
	others, failing := othersOf(*info, s.node.cfg.Name, nodes, workers)
	info.Others = others - failing
	info.CompletedElsewhere = info.Others > 0 && worked[info.Kind].Last.After(info.Since.Add(-completedWithin))
	if mode == BreakerAll {
		return true, nil
	}
	return space.TakePlace(ctx, info.Kind, holder, (others+1)/2)
}

// othersOf counts the other nodes and pull workers that take the kind of a breaker from its queue,
// and those of them that fail it too. own is the name of the breaker's node.
func othersOf(b queue.BreakerInfo, own string, nodes []queue.NodeInfo, workers []string) (others, failing int) {
	type taker struct{ node, worker string }
	takers, fails := map[taker]bool{}, map[taker]bool{} // a node that has restarted can have two sessions
	for _, name := range workers {
		takers[taker{worker: name}] = true
	}
	for _, n := range nodes {
		if !n.Draining && n.Queues[b.Queue] > 0 && slices.Contains(n.Kinds, b.Kind) {
			takers[taker{node: n.Name}] = true
		}
		for _, other := range n.Breakers {
			if other.Kind == b.Kind && other.Worker == "" {
				fails[taker{node: n.Name}] = true
			} else if other.Kind == b.Kind {
				fails[taker{worker: other.Worker}] = true
			}
		}
	}
	if b.Worker == "" {
		delete(takers, taker{node: own})
	} else {
		delete(takers, taker{worker: b.Worker})
	}
	for t := range takers {
		if fails[t] {
			failing++
		}
	}
	return len(takers), failing
}
