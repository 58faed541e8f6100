package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// On a Redis Cluster the queues are spread over several masters, and each master has its own clock, memory,
// settings and users. A question such as "what time is it?" or "does Redis evict keys?" then has several answers.
// The functions below ask the master of one queue, or ask all masters and keep the worst answer. They also work
// with a single Redis, so most callers need not know the difference.

// ClockOf returns the clock of the server that has a queue.
func (c *Store) ClockOf(queue string) *ServerClock {
	if c.Cluster == nil {
		return &c.Clock
	}
	master := c.Cluster.MasterOf(queue) // the name of a queue is its hash tag
	clock, ok := c.clocks.Load(master)
	if !ok {
		clock, _ = c.clocks.LoadOrStore(master, &ServerClock{})
	}
	return clock.(*ServerClock)
}

// PipelineOf returns a pipeline that can send commands without a key, such as INFO, to the server that has a
// queue. On a cluster, the commands next to them in the pipeline must use keys of that queue.
func (c *Store) PipelineOf(ctx context.Context, queue string) (Pipe, error) {
	if cluster, ok := c.Redis.(*redis.ClusterClient); ok { // a go-redis client that the user's program has supplied
		master, err := cluster.MasterForKey(ctx, queue)
		if err != nil {
			return nil, NotSent(err)
		}
		return master.Pipeline(), nil
	}
	return c.Pipeline(), nil
}

// IsMasterAway reports whether err says that a master of a cluster is unreachable or busy. The queues on the other
// masters may then still work.
func (c *Store) IsMasterAway(err error) bool {
	return c.Cluster != nil && (errors.Is(err, jobdata.ErrUnreachable) || errors.Is(err, jobdata.ErrBusy))
}

// Ahead returns how far the clock of a queue's master is ahead of the clock of the master that has the
// shared keys.
type Ahead func(queue string) time.Duration

// Clocks returns the same time as Now, and how far the clock of each master is ahead of it, rounded to a
// second. The difference is 0 without a cluster, and for a master that does not answer.
func (c *Store) Clocks(ctx context.Context) (time.Time, Ahead, error) {
	now, err := c.Now(ctx)
	if c.Cluster == nil || err != nil {
		return now, func(string) time.Duration { return 0 }, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Cluster.CheckTimeout())
	defer cancel()
	start, ahead := time.Now(), map[string]time.Duration{}
	all, err := OnMasters(ctx, c, func(m *Store) (time.Duration, error) {
		theirs, err := m.Now(ctx)
		return theirs.Sub(now) - time.Since(start), err
	})
	for _, m := range all {
		if m.Err == nil {
			ahead[m.Addr] = m.Value.Round(time.Second)
		}
	}
	return now, func(queue string) time.Duration { return ahead[c.Cluster.MasterOf(queue)] }, err
}

// Shift returns a function for queue.Filter.Shift. If a bound of the filter was given as an age, the
// function adjusts it to the clock of the queue's master. An absolute time is not adjusted.
func (a Ahead) Shift(sinceIsAge, untilIsAge bool) func(string) (since, until time.Duration) {
	return func(queue string) (since, until time.Duration) {
		if sinceIsAge {
			since = a(queue)
		}
		if untilIsAge {
			until = a(queue)
		}
		return since, until
	}
}

// OnMaster is what one master has answered.
type OnMaster[T any] struct {
	Addr  string // "" without a cluster
	Slots int
	Value T
	Err   error
}

// OnMasters calls ask concurrently for each master of a cluster, with a Store that talks only to that
// master. Without a cluster it calls ask once, with c.
func OnMasters[T any](ctx context.Context, c *Store, ask func(*Store) (T, error)) ([]OnMaster[T], error) {
	if c.Cluster == nil {
		v, err := ask(c)
		return []OnMaster[T]{{Value: v, Err: err}}, nil
	}
	masters, err := c.Cluster.Masters(ctx)
	all := make([]OnMaster[T], len(masters))
	var calls sync.WaitGroup
	for i, m := range masters {
		all[i] = (OnMaster[T]{Addr: m.Addr, Slots: m.Slots, Err: WrapError("ask Redis", m.Away)})
		if m.Away == nil {
			calls.Go(func() {
				all[i].Value, all[i].Err = ask(&Store{Redis: m.Client, Keys: c.Keys, Sentinel: c.Sentinel, isMaster: true})
			})
		}
	}
	calls.Wait()
	return all, WrapError("ask Redis", err)
}

// worstOfMasters asks each master of a cluster, and combines the answers with merge. It leaves out a master that is
// unreachable or busy, or that is read-only because a failover has just replaced it. If that leaves no master, it
// returns the error of one of them. Any other error of a master fails the whole call.
func worstOfMasters[T any](ctx context.Context, c *Store, ask func(*Store, context.Context) (T, error), merge func(a, b T) T) (worst T, err error) {
	all, err := OnMasters(ctx, c, func(master *Store) (T, error) {
		// a silent master must not use up all of the caller's time
		ctx, cancel := context.WithTimeout(ctx, c.Cluster.CheckTimeout())
		defer cancel()
		return ask(master, ctx)
	})
	answered := false
	for _, m := range all {
		switch {
		case errors.Is(m.Err, jobdata.ErrUnreachable), errors.Is(m.Err, jobdata.ErrBusy), errors.Is(m.Err, jobdata.ErrReadOnly):
			c.Cluster.Suspect(m.Addr)
			err = m.Err
		case m.Err != nil:
			return m.Value, fmt.Errorf("master %s: %w", m.Addr, m.Err)
		case answered:
			worst = merge(worst, m.Value)
		default:
			worst, answered = m.Value, true
		}
	}
	if answered {
		err = nil
	}
	return worst, err
}

// checkMasters runs a check on each master.
func (c *Store) checkMasters(ctx context.Context, check func(*Store, context.Context) error) error {
	_, err := worstOfMasters(ctx, c, func(m *Store, ctx context.Context) (bool, error) { return true, check(m, ctx) }, func(a, _ bool) bool { return a })
	return err
}

// oneQueuePerMaster invents one queue name for each master, such that the keys of that name are on that master. A
// caller can then reach each master by using such a key.
func (c *Store) oneQueuePerMaster(ctx context.Context) (names []string, err error) {
	if c.Cluster == nil {
		return []string{jobdata.DefaultQueue}, nil
	}
	masters, err := c.Cluster.Masters(ctx)
	has := map[string]bool{"": true}
	for i := 0; len(names) < len(masters) && i < 10*rediscluster.Slots; i++ {
		if name := fmt.Sprint(i); !has[c.Cluster.MasterOf(name)] {
			names, has[c.Cluster.MasterOf(name)] = append(names, name), true
		}
	}
	return names, err
}

// fullness is the share of maxmemory that is used.
func (s Server) fullness() float64 { return float64(s.Bytes) / float64(cmp.Or(s.MaxBytes, 1<<62)) }

// worse combines the descriptions of two masters. For each property it keeps the value that puts jobs at greater
// risk.
func (s Server) worse(o Server) Server {
	if o.TooOld() || o.IgnoresReplicas() && !s.TooOld() {
		s.Engine, s.Version = o.Engine, o.Version
	}
	if o.Evicts() || o.EvictsLock() && !s.Evicts() {
		s.Eviction = o.Eviction
	}
	if o.Forgets() {
		s.Replay = o.Replay
	}
	if o.fullness() > s.fullness() {
		s.Bytes, s.MaxBytes = o.Bytes, o.MaxBytes
	}
	s.Fsync = max(s.Fsync, o.Fsync) // the alphabetical order is also the order of risk: always, everysec, no
	switch {                        // snapshots matter only on a master without an append-only file
	case s.AOF == o.AOF:
		s.RDB = s.RDB && o.RDB
	case s.AOF:
		s.RDB = o.RDB
	}
	s.AOF, s.NoConfig, s.Replicas = s.AOF && o.AOF, s.NoConfig || o.NoConfig, min(s.Replicas, o.Replicas)
	return s
}
