package session

import (
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/node/internal/metrics"
	"github.com/kelpiehq/kelpie/sweeper"
)

// The readiness check and the metrics of a node ask how its current session is doing. The methods here answer from
// memory, without a call to Redis, so that they also work during an outage.

// Ready returns nil if the session can take jobs, and otherwise an error that says why it cannot.
func (s *Session) Ready() error {
	switch {
	case s.Draining():
		return errors.New("draining")
	case s.leaseUncertain.Load():
		return errors.New("no heartbeat was answered for long: another node may have taken over")
	}
	if err := s.env.Redis.Ready(); err != nil {
		return err
	}
	if !s.lease.confirmed() {
		return errors.New("not registered in Redis yet")
	}
	if silent := s.lease.silentFor(time.Now()); silent > max(redisSilent, 2*s.env.Heartbeat) {
		return fmt.Errorf("Redis is not reachable: no heartbeat was answered for %v", silent.Round(100*time.Millisecond))
	}
	if workers := s.env.Pool.Workers(); workers > 0 && s.overrunning() >= workers { // only a returning handler or a restart helps
		return errors.New("every worker is held by a handler that ignores its time-out")
	}
	return nil
}

// HasJoined reports whether Redis has answered a heartbeat of this session.
func (s *Session) HasJoined() bool { return s.lease.confirmed() }

// SweeperStats returns the state and the counts of this session's sweeper.
func (s *Session) SweeperStats() sweeper.Stats { return s.sweeper.Stats() }

// Reading returns the gauges of the session.
func (s *Session) Reading(now time.Time) *metrics.SessionReading {
	_, leased := s.pulled()
	r := &metrics.SessionReading{
		RedisUp: s.redisUp(now), Draining: s.Draining(), InDoubt: s.leaseUncertain.Load() || s.leaseByQueue.Load(),
		Active: s.env.Pool.Running(), Polls: s.pulls.board.Len(), Leased: leased, Overrunning: s.overrunning(),
		Oldest: s.oldest(now), Unclaimed: s.stalls.unclaimed(now), Sweeper: s.sweeper.Stats(), Schedules: s.sweeper.ScheduleHealth(),
	}
	if c := s.env.Peers.Cluster; c != nil {
		r.Gossip = new(c.Health())
	}
	return r
}

// reach returns what a scrape of the metrics needs in order to read from Redis.
func (s *Session) reach() metrics.Reach {
	r := metrics.Reach{Redis: s.env.Redis, Answers: s.heartbeatsAnswered(time.Now()), HasFlows: s.sweeper.Stats().HasFlows}
	for _, f := range s.allFetchers() {
		r.Queues = append(r.Queues, f.queue)
	}
	return r
}

// overrunning counts handlers that ignore the end of their context.
func (s *Session) overrunning() (n int) {
	for _, f := range s.allFetchers() {
		for _, a := range f.jobs.attempts.all() {
			if a.cause() != nil && a.decided.Load() {
				n++
			}
		}
	}
	return n
}

// oldest returns how long the oldest attempt has run, in a handler or in a pull worker.
func (s *Session) oldest(now time.Time) (age time.Duration) {
	if a := oldestAttempt(s.allFetchers()); a != nil {
		return now.Sub(a.began)
	}
	return 0
}

func oldestAttempt(fetchers []*fetcher) (oldest *attempt) {
	for _, f := range fetchers {
		for _, a := range f.jobs.attempts.all() {
			if oldest == nil || a.began.Before(oldest.began) {
				oldest = a
			}
		}
	}
	return oldest
}
